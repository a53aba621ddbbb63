package settings

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/config"
	"virtlvm/internal/peer/hosts"
)

// lateStorage is how long after a boot the absence of settings may only mean that a LUN has not appeared yet.
const lateStorage = 15 * time.Minute

// Options lists the dependencies of a Keeper.
type Options struct {
	Host     string
	StateDir string
	// File returns the content of virtlvm.toml.
	File   func() *config.Config
	Uptime func() time.Duration
	// Removed reports whether `host remove` has removed a host.
	Removed func(host string) bool

	Records func() record.Store
	// Listed returns the record of the cluster as the latest listings have it, and runs no program.
	Listed func() []model.Volume
	// OpenVGs returns the VGs that can take a new record, and none in a cluster that cannot have one.
	OpenVGs func(context.Context) ([]string, error)
	// WithKey calls use with a key under which the daemon itself can hold the record.
	WithKey func(ctx context.Context, use func(key string) error) error

	Others func(context.Context) hosts.Group
	Peers  api.Caller
}

// Keeper gives a host the values that are in effect. It is safe for concurrent use.
type Keeper struct {
	Options
	wake    chan struct{}
	longest config.Journal // the cautious retention

	tickets   atomic.Uint64 // counts the reads that have begun
	mu        sync.Mutex    // serializes the changes of known and of the copy
	known     atomic.Pointer[knowledge]
	effective atomic.Pointer[memo]
}

// stored is a Document with the VG of its record, which is empty if there is none. It is also the format of a host's copy.
type stored struct {
	Document
	VG string `json:"vg"`
}

// knowledge is immutable.
type knowledge struct {
	stored // as last read, by this daemon or an earlier one
	ticket uint64
	unread error // why the latest read has failed
}

// memo is the result of Keeper.Current for its inputs.
type memo struct {
	file, effective *config.Config
	known           *knowledge
}

var errNotReadYet = api.NewError(api.KindUnknown, "this host has not read the settings of the cluster yet")

// New returns a Keeper that begins with the host's copy. It is usable even with an error, which means that the copy is unreadable.
func New(o Options) (*Keeper, error) {
	k := &Keeper{Options: o, wake: make(chan struct{}, 1), longest: o.File().Under(config.CautiousValues()).Journal}
	last, _, err := k.copy().Read()
	k.known.Store(&knowledge{stored: last, unread: errNotReadYet})
	return k, err
}

func (k *Keeper) copy() jsondoc.File[stored] {
	return jsondoc.File[stored]{Path: model.FileSettings.Path(k.StateDir), Version: model.FileSettings.Version}
}

// Current returns the configuration of this host with the settings that it has last read. It never waits.
func (k *Keeper) Current() *config.Config {
	file := k.File()
	known := k.known.Load()
	if last := k.effective.Load(); last != nil && last.file == file && last.known == known {
		return last.effective
	}
	doc := known.Clone() // not corrected, because Removed itself needs the configuration
	doc.setHost(k.Host, file.Set)
	effective := file.Under(doc.competitors()...)
	k.effective.Store(&memo{file: file, known: known, effective: effective})
	return effective
}

// Retention returns the periods by which this host may prune. They are the longest possible while those of the cluster are unknown.
// It never waits.
func (k *Keeper) Retention() config.Journal {
	known := k.known.Load()
	mayAppear := known.VG == "" && k.Uptime() < lateStorage
	if known.unread != nil || mayAppear {
		return k.longest
	}
	return k.Current().Journal
}

// ZeroFirst reports whether the space that is freed in a VG must be zeroed. It reads the record, so the answer is the same on every
// host. If that fails, the answer is yes.
func (k *Keeper) ZeroFirst(ctx context.Context, vg string) bool {
	if k.File().Volumes.ZeroFirst(vg) {
		return true
	}
	doc, err := k.Read(ctx)
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "the freed space in %s is zeroed as a precaution: %v", vg, err)
		return true
	}
	return k.With(doc).Volumes.ZeroFirst(vg)
}

// With returns the configuration of this host with the settings in a document.
func (k *Keeper) With(doc *Document) *config.Config {
	return k.File().Under(k.corrected(doc).competitors()...)
}

// Own returns the values from `cluster set` that this host has last read. It never waits.
func (k *Keeper) Own() config.Values { return maps.Clone(k.known.Load().Values) }

// Show answers api.RouteClusterSettings.
func (k *Keeper) Show(ctx context.Context) api.ClusterSettings {
	doc, err := k.Read(ctx)
	if err == nil {
		return k.Describe(doc)
	}
	last := k.corrected(&k.known.Load().Document)
	cautious := k.File().Under(append(last.competitors(), config.CautiousValues())...)
	return api.ClusterSettings{Settings: last.describe(cautious), Unread: api.OneLine(err.Error())}
}

// Describe lists the settings as they are with a document.
func (k *Keeper) Describe(doc *Document) api.ClusterSettings {
	return api.ClusterSettings{Settings: k.corrected(doc).describe(k.With(doc))}
}

// corrected returns a document as it should be stored: with the present values of this host, and without the hosts that were removed.
func (k *Keeper) corrected(doc *Document) *Document {
	doc = doc.Clone()
	doc.setHost(k.Host, k.File().Set)
	return k.withoutRemoved(doc)
}

func (k *Keeper) withoutRemoved(doc *Document) *Document {
	doc = doc.Clone()
	maps.DeleteFunc(doc.Hosts, func(host string, _ config.Values) bool { return k.Removed(host) })
	return doc
}

// learn takes the result of the read with a ticket, unless a later read has overtaken it.
func (k *Keeper) learn(ctx context.Context, ticket uint64, found stored, unread error) {
	found.Document = *k.withoutRemoved(&found.Document)
	k.mu.Lock()
	defer k.mu.Unlock()
	last := k.known.Load()
	if ticket < last.ticket {
		return
	}
	if unread != nil {
		k.known.Store(&knowledge{stored: last.stored, ticket: ticket, unread: unread})
		return
	}

	k.known.Store(&knowledge{stored: found, ticket: ticket})
	if found.VG != last.VG || !found.Equal(&last.Document) {
		tolerate.Log(ctx, "keep a copy of the settings of the cluster", k.saveCopy(found))
	}
}

func (k *Keeper) saveCopy(found stored) error {
	if found.isEmpty() {
		return k.copy().Remove()
	}
	found.Version = model.FileSettings.Version
	return k.copy().Write(found)
}
