package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

// Inspector determines the content and the dependents of a volume.
type Inspector struct {
	*env.Env
	Signals     *env.Signals
	Holds       *hold.Table
	Executor    *executor.Executor
	Remote      *executor.Remote
	Cluster     *locking.Cluster
	Catalog     *inventory.Catalog
	Commands    *activation.Commands
	LVM         env.LVM
	Guests      env.Guests
	Disks       *domain.Walker
	Definitions func() ([]*domain.Domain, error)
	Records     RecordSearch
	Searches    *Searches
	// Reported returns the definitions that another host has last reported. It is optional.
	Reported func(host string) ([]ReportedGuest, error)
}

// RecordSearch is record.Searcher.Search.
type RecordSearch func(
	ctx context.Context, c *inventory.Catalog, s *storage.Scanner, all, vols []model.Volume, owners []string, live func() []string,
) []storage.Records

// Describe returns the storage model of a volume: its content, and its dependents on all live hosts. format is the
// administrator's --format, if any. What cannot be determined is recorded in the result; see storage.Volume.Check.
func (ins *Inspector) Describe(ctx context.Context, v model.Volume, format string) storage.Volume {
	return ins.Inspect(ctx, v, format, false)
}

// Inspect is Describe, but activates no volume on any host if passive is set.
func (ins *Inspector) Inspect(ctx context.Context, v model.Volume, format string, passive bool) storage.Volume {
	described, _ := excused(ctx, func() storage.Volume { return ins.inspect(ctx, format, passive, v)[0] })
	return described
}

// DescribeAll is Describe for many volumes, with few requests to each host.
func (ins *Inspector) DescribeAll(ctx context.Context, vols []model.Volume) (all []storage.Volume) {
	const perRequest = 50
	for part := range slices.Chunk(vols, perRequest) {
		all = append(all, ins.inspect(ctx, "", false, part...)...)
	}
	return all
}

func (ins *Inspector) inspect(ctx context.Context, format string, passive bool, vols ...model.Volume) (described []storage.Volume) {
	s := ins.scanner(passive)
	uses, incomplete := ins.usesOf(ctx, s, passive, vols...)
	all, err := ins.Catalog.ManagedVolumes(ctx)
	overlays := lazy.Value(func() *storage.Index[model.Volume] { return s.IndexOverlays(ctx, all, len(vols)) })
	records := lazy.Value(func() []storage.Records { return ins.records(ctx, s, all, incomplete, vols...) })
	for i, v := range vols {
		out := storage.Volume{Volume: v, Incomplete: incomplete}
		out.Uses = slices.DeleteFunc(slices.Clone(uses), func(u api.VolumeUse) bool { return u.Volume != v.Name() })
		s.Resolve(ctx, &out, format)
		out.Bitmaps = storage.ReadBitmaps(ins.Catalog.Readers(ctx, s.Resolver.Root, v.VG)(v.LV), out.Image.Header)
		if err == nil {
			out.Overlays = s.Overlays(ctx, overlays().Reaching(v), v)
			out.Records = func() storage.Records { return records()[i] }
			out.Dispensable = func() error { return ins.checkDispensable(ctx, out, all) }
		} else {
			out.Incomplete = api.Errorf(api.KindOf(err), "cannot determine which volumes depend on %s: %v", v.Name(), err)
		}
		for _, other := range all {
			if len(out.Overlays) > 0 && slices.Contains(out.Overlays, other.Name()) && other.LeftoverKind() != "" {
				out.LeftoverOverlays = append(out.LeftoverOverlays, other.Name())
			}
		}
		described = append(described, out)
	}
	return described
}

// unreferenced is storage.Volume.Unreferenced for a volume whose content need not be valid.
func (ins *Inspector) unreferenced(ctx context.Context, v model.Volume) error {
	var unlisted error
	found, _ := excused(ctx, func() (out storage.Volume) {
		out, unlisted = ins.withRecords(ctx, v)
		return out
	})
	return cmp.Or(found.Unreferenced(), unlisted)
}

// withRecords returns the uses of a volume on the live hosts and in the records, without activating anything.
func (ins *Inspector) withRecords(ctx context.Context, v model.Volume) (storage.Volume, error) {
	s := ins.scanner(true)
	out := ins.clusterUses(ctx, s, v, true)
	all, err := ins.Catalog.ManagedVolumes(ctx)
	silent := out.Incomplete
	out.Records = func() storage.Records { return ins.records(ctx, s, all, silent, v)[0] }
	return out, err
}

// records searches the guest records. If a host has not answered, which silent says, they speak for all other hosts.
func (ins *Inspector) records(
	ctx context.Context, s *storage.Scanner, all []model.Volume, silent error, vols ...model.Volume,
) []storage.Records {
	return ins.recordsExcept(ctx, s, all, silent, vols, nil)
}

// recordsExcept is records without the record of each volume's owner.
func (ins *Inspector) recordsExcept(
	ctx context.Context, s *storage.Scanner, all []model.Volume, silent error, vols []model.Volume, owners []string,
) []storage.Records {
	return ins.Records(ctx, ins.Catalog, s, all, vols, owners, lazy.Value(func() []string {
		if silent != nil {
			return []string{ins.Host}
		}
		peers, err := ins.Cluster.HostsWith(ctx, vols[0].VG)
		tolerate.Log(ctx, "list the hosts", err) // usesOf reports the error
		return append(peers, ins.Host)
	}))
}

// Sources lists every image of a disk; see storage.Scanner.Sources.
func (ins *Inspector) Sources(ctx context.Context, disk domain.Disk) ([]domain.Source, error) {
	return ins.scanner(false).Sources(ctx, disk)
}

// PassiveSources is Sources without activating any volume.
func (ins *Inspector) PassiveSources(ctx context.Context, disk domain.Disk) ([]domain.Source, error) {
	return ins.scanner(true).Sources(ctx, disk)
}

// Chain returns the layers of a disk; see storage.Scanner.Chain.
func (ins *Inspector) Chain(ctx context.Context, disk domain.Disk) ([]storage.Layer, error) {
	s := ins.scanner(false)
	chain, err := s.DiskChain(ctx, disk)
	if err == nil && disk.Target != "" { // otherwise the caller asks about an image, not about a guest's disk
		err = ins.checkLink(ctx, s, chain)
	}
	return chain, err
}

func (ins *Inspector) scanner(passive bool) *storage.Scanner {
	s := &storage.Scanner{Resolver: ins.Disks.Resolver, FirstExtents: ins.Catalog.FirstExtents, WhileActive: ins.whileActive}
	s.Passive = passive
	s.Lookup = ins.Catalog.ResolveName
	s.Readers = ins.Catalog.Readers
	s.Incomplete = func(ctx context.Context, name string) bool {
		v, err := ins.Catalog.Lookup(ctx, name)
		tolerate.Log(ctx, "read the tags of a volume", err) // without its tags, the volume counts as complete
		_, incomplete := v.HasTagOf(model.TagIncomplete)
		return incomplete && !v.HasTag(model.TagCompacting)
	}
	if passive {
		s.WhileActive = func(context.Context, string, func() error) error { return errors.New("the volume is not active") }
	}
	return s
}

// whileActive holds a volume for the duration of read. The key belongs to no journalled command, so a hold that a
// crash leaves behind is released as abandoned.
func (ins *Inspector) whileActive(ctx context.Context, volume string, read func() error) error {
	w := activation.Owner{Key: fmt.Sprint(model.HeaderReadKey, ins.Now().UnixNano())}
	if _, err := ins.Commands.Acquire(ctx, w, volume, model.RoleWritable); err != nil { // these types cannot be shared
		return err
	}
	defer func() {
		// Reconciliation retries a failed release.
		tolerate.Log(ctx, "release a volume", ins.Commands.ReleaseHolds(context.WithoutCancel(ctx), w.Key))
	}()
	return read()
}

// clusterUses fills in the Uses of a volume.
func (ins *Inspector) clusterUses(ctx context.Context, s *storage.Scanner, v model.Volume, passive bool) storage.Volume {
	uses, incomplete := ins.usesOf(ctx, s, passive, v)
	return storage.Volume{Volume: v, Uses: uses, Incomplete: incomplete}
}

// usesOf lists the uses of volumes on all live hosts, with one request to each. incomplete says why some may be missing.
func (ins *Inspector) usesOf(ctx context.Context, s *storage.Scanner, passive bool, vols ...model.Volume) (uses []api.VolumeUse, incomplete error) {
	if !ins.Remote.Configured() {
		return ins.localUses(ctx, s, vols)
	}
	var others []string
	for _, group := range byVG(vols) {
		there, err := ins.Cluster.HostsWith(ctx, group[0].VG)
		if err != nil && incomplete == nil {
			incomplete = api.Errorf(api.KindUnknown, "cannot determine which hosts may have a guest that uses %s: %v", group[0].Name(), err)
		}
		others = append(others, there...)
	}
	others = api.SortedSet(others)
	group := hosts.Group{Names: append([]string{ins.Host}, others...)}
	answers, missing := hosts.Each(ctx, group, func(ctx context.Context, host string) ([]api.VolumeUse, error) {
		if host == ins.Host {
			return ins.localUses(ctx, s, vols)
		}
		return ins.peerUses(ins.Branch(ctx, "uses on "+host), host, passive, vols)
	})
	uses = slices.Concat(answers.Values()...)
	incomplete = cmp.Or(missing.Of(ins.Host), incomplete)
	if incomplete == nil && len(missing) > 0 {
		first := missing[0]
		text := fmt.Sprintf("cannot determine whether a guest on %s uses %s: %s", first.Host, vols[0].Name(), executor.PeerMessage(first.Err))
		incomplete = api.WrapError(api.KindUnknown, text, &unanswered{missing.ByHost()})
	}
	// Where a guest runs, libvirt has reported the chain that other hosts cannot read.
	for _, u := range slices.Clone(uses) {
		if u.Part == api.PartUnreadableChain && ins.runsOnOtherHost(ctx, u, others) {
			uses = slices.DeleteFunc(uses, func(o api.VolumeUse) bool { return o.Part == u.Part && o.UUID == u.UUID })
		}
	}
	return uses, incomplete
}

// peerUses asks one host.
func (ins *Inspector) peerUses(ctx context.Context, host string, passive bool, vols []model.Volume) ([]api.VolumeUse, error) {
	q := api.WritersQuery{Passive: passive, Batch: view.BatchOf(ctx)}
	for _, v := range vols {
		q.Volumes = append(q.Volumes, api.LentVolume{VGUUID: v.ID.VG, LVUUID: v.ID.LV, Name: v.Name()})
	}
	a, err := api.CallNamed.Do(ctx, ins.Remote, host, q)
	return a.Uses, err
}

func attributed(uses []api.VolumeUse, v model.Volume) []api.VolumeUse {
	for i := range uses {
		uses[i].Volume = v.Name()
	}
	return uses
}

func (ins *Inspector) runsOnOtherHost(ctx context.Context, u api.VolumeUse, peers []string) bool {
	if u.Host != ins.Host && len(ins.Holds.HoldsBy(u.UUID)) > 0 {
		return true
	}
	return slices.ContainsFunc(peers, func(host string) bool {
		if host == u.Host {
			return false
		}
		a, err := api.CallGuest.Do(ctx, ins.Remote, host, api.GuestQuery{UUID: u.UUID})
		return err == nil && a.Present && a.State != "unknown"
	})
}

// Named answers a host that asks which guests of this host depend on some volumes.
func (ins *Inspector) Named(ctx context.Context, peer string, q api.WritersQuery) (api.WritersAnswer, error) {
	return executor.PeerQuery(ctx, ins.Executor, peer, "named", func(ctx context.Context) (a api.WritersAnswer, err error) {
		var vols []model.Volume
		for _, asked := range q.Volumes {
			v := model.Volume{ID: model.VolumeID{VG: asked.VGUUID, LV: asked.LVUUID}}
			v.VG, v.LV, _ = strings.Cut(asked.Name, "/")
			vols = append(vols, v)
		}
		ctx = ins.Searches.batches.JoinBatch(ctx, peer, q.Batch)
		a.Uses, err = ins.localUses(view.Ensure(ctx), ins.scanner(q.Passive), vols)
		return a, err
	})
}

// Expendable checks, without acquiring a volume, that it may be erased or removed: it has its own lock, is not a
// template, and nothing depends on it. It fails if that cannot be determined.
func (ins *Inspector) Expendable(ctx context.Context, v model.Volume, removed bool) error {
	if err := ins.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	if v.Template() && !removed { // a former one can only be removed
		return asTemplate(v).refusal(api.KindUnsupported, v)
	}
	switch why, err := ins.protected(ctx, v); {
	case err != nil:
		return err
	case why.property != "":
		return why.refusal(api.KindUnsupported, v)
	}
	op := storage.Overwrite
	if removed {
		op = storage.Delete
	}
	described, allAnswered := excused(ctx, func() storage.Volume { return ins.inspect(ctx, "", false, v)[0] })
	err := described.Check(op)
	if removed && err == nil && allAnswered { // RemoveIdle takes none of the locks that an Excuse requires
		view.Offer(ctx, expendableKey{v.ID, v.VGSequence}, view.Stamp{At: ins.Uptime()}, struct{}{})
	}
	return err
}

// expendableKey is the key of a successful Expendable in a view.
type expendableKey struct {
	id       model.VolumeID
	sequence int64
}

// onceExpendable runs a check unless one has succeeded in the view for the same state of the volume's VG. That suffices
// only for a removal on condition of the sequence number, which each new reference changes; see decision 71.
func (ins *Inspector) onceExpendable(ctx context.Context, v model.Volume, check func() error) error {
	key := expendableKey{v.ID, v.VGSequence}
	_, err := view.Read(ctx, key, view.Stamp{At: ins.Uptime()}, func() (struct{}, error) { return struct{}{}, check() })
	return err
}

// objection is a reason to keep a volume. The zero value is none.
type objection struct {
	property string // completes the sentence "VOLUME ..."
	advice   api.Text
}

func (o objection) refusal(kind api.Kind, v model.Volume) error {
	return api.Errorf(kind, "%s %s; %s", v.Name(), o.property, o.advice)
}

func asTemplate(v model.Volume) objection {
	return objection{
		property: "is a template or cluster disk and may be in use on another host",
		advice:   api.Textf("if it is unused, run %s", api.Advise("virtlvm volume template --undo %s", v.Name())),
	}
}

// protected objects if the LVM metadata of a volume rules out its removal.
func (ins *Inspector) protected(ctx context.Context, v model.Volume) (objection, error) {
	if v.Template() && !v.FormerTemplate() {
		return asTemplate(v), nil
	}
	inv, err := ins.Catalog.List(view.ForDecision(ctx), v.VG)
	switch {
	case err != nil:
		return objection{}, err
	case inv == nil || inv.Unlocked:
		return objection{}, api.Errorf(api.KindLocking, "cannot lock volume group %s to read its metadata", v.VG)
	case !v.HasLock() || v.LockLV != v.ID.LV || v.Pool != "" || v.Origin != "":
		return objection{
			property: fmt.Sprintf("has no lock of its own (type %s) and is protected by the lock of its pool or origin", v.SegType),
			advice:   api.Textf("use the LVM commands directly"),
		}, nil
	}
	for _, other := range inv.ByName {
		if other.Origin == v.LV || other.Pool == v.LV {
			return objection{property: "is the origin or thin pool of " + other.Name(), advice: api.Textf("remove that volume first")}, nil
		}
	}
	return objection{}, nil
}

// CheckNotBacking fails if a guest other than the given one is known to use a volume as a backing image. A stopped
// guest holds no lock that would show this. It does not wait for absent hosts, because libvirt waits for it.
func (ins *Inspector) CheckNotBacking(ctx context.Context, v model.Volume, guest string) error {
	impatient := *ins
	impatient.Remote = ins.Remote.Impatient()
	for _, u := range impatient.clusterUses(ctx, ins.scanner(true), v, true).Uses {
		if u.Part == api.PartBacking && u.UUID != guest {
			return fmt.Errorf("%s %s", v.Name(), storage.Describe(u))
		}
	}
	return nil
}

// CheckLockable is storage.Volume.CheckLockable for this host. An image can be valid only on the last holder of the lock.
func (ins *Inspector) CheckLockable(ctx context.Context, v model.Volume) error {
	host, err := ins.Cluster.LastHolder(ctx, v)
	tolerate.Log(ctx, "read the last holder of a lock", err) // it may then be any host
	if err == nil && (host == "" || host == ins.Host) {
		return nil
	}
	out, err := ins.withRecords(ctx, v)
	tolerate.Log(ctx, "search the records for a saved guest", err) // an unreadable VG must not block the volumes of the others
	return out.CheckLockable(ins.Host)
}
