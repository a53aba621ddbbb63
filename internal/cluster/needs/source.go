package needs

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"

	"virtlvm/internal/api"
	"virtlvm/internal/base/dirstamp"
	"virtlvm/internal/libvirt/objects"
)

var (
	callSurvey = api.PeerCall[query, answer]{Path: "/v1/peer/needs/survey", Feature: api.FeatureHostFailures}.
			Or(func(context.Context, string) (answer, error) { return answer{isOutdated: true}, nil })
	// callFetch is the only call that carries the value of a secret.
	callFetch = api.PeerCall[objects.Ref, parcel]{
		Path: "/v1/peer/needs/fetch", Feature: api.FeatureHostFailures, MaxBody: api.MaxSmallRequest,
	}
)

// query asks a host for its copies of some objects.
type query struct {
	Refs []objects.Ref `json:"refs"`
	Salt string        `json:"salt"`
	// HasChanged makes the host compare again, because the files of the caller have changed.
	HasChanged bool `json:"has_changed,omitempty"`
	// IsPreview keeps the host from noting anything.
	IsPreview bool `json:"is_preview,omitempty"`
}

// answer has a copy for each reference of the query.
type answer struct {
	Copies []hostCopy `json:"copies"`

	isOutdated bool // the host has release 0.6.0, which neither gives nor takes copies
}

// hostCopy is what one host has of an object.
type hostCopy struct {
	// Proof is equal for copies with the same content, within one survey. It is empty if the host has none, or if that is unreadable.
	Proof      string `json:"proof,omitempty"`
	Unreadable string `json:"unreadable,omitempty"`
	// Secret is set if the secret is defined, even without a value.
	Secret   objects.Secret `json:"secret,omitzero"`
	Refers   []objects.Ref  `json:"refers,omitempty"`
	Disputed []string       `json:"disputed,omitempty"` // see note
}

func (c hostCopy) exists() bool { return c.Proof != "" || c.Unreadable != "" }

// parcel is an object on its way to another host's libvirt. It must not be stored or logged.
type parcel struct {
	XML   string `json:"xml"`
	Value []byte `json:"value,omitempty"`
}

// fingerprint is the hash of a secret's value. A weak value can be guessed from it, so it stays in the memory of this process.
type fingerprint struct {
	files dirstamp.Paths
	sum   [sha256.Size]byte
}

func proofOf(salt string, sum [sha256.Size]byte) string {
	mac := hmac.New(sha256.New, []byte(salt))
	mac.Write(sum[:])
	return fmt.Sprintf("%x", mac.Sum(nil))
}

// PeerRoutes answer the other hosts.
func (k *Keeper) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{
		callSurvey.Handle(k.answerSurvey), callFetch.Handle(k.answerFetch), callInventory.Handle(k.answerInventory),
		callSupply.Handle(k.answerSupply),
	}
}

func (k *Keeper) answerSurvey(ctx context.Context, caller string, q query) (answer, error) {
	if q.HasChanged && caller != k.Host {
		k.isOutdated.Store(true)
		k.Wake.Set()
	}

	secrets := k.readSecrets()
	var a answer
	var present []objects.Ref
	for _, ref := range q.Refs {
		found, err := k.describe(ctx, secrets, ref, q.Salt)
		if err != nil {
			found.Unreadable = api.OneLine(err.Error())
		}
		if found.Proof != "" {
			present = append(present, ref)
		}
		found.Disputed = k.memory.of(ctx, ref).Disputed
		a.Copies = append(a.Copies, found)
	}
	if !q.IsPreview { // before the caller can fetch a copy, which would undo a removal here
		k.memory.noteHere(ctx, present...)
	}
	return a, ctx.Err()
}

// secretIndex finds the persistent secrets of this host.
type secretIndex struct {
	byRef  map[objects.Ref]objects.Secret
	unread error // why it may lack some
}

func (k *Keeper) readSecrets() secretIndex {
	all, err := k.Files.Secrets()
	index := secretIndex{byRef: map[objects.Ref]objects.Secret{}, unread: err}
	for _, secret := range all {
		for _, ref := range secret.Refs() {
			if !secret.Ephemeral { // libvirt stores none, but an administrator could
				index.byRef[ref] = secret
			}
		}
	}
	return index
}

func (k *Keeper) describe(ctx context.Context, secrets secretIndex, ref objects.Ref, salt string) (hostCopy, error) {
	if ref.Kind == objects.KindFilter {
		return k.describeFilter(ref.ID)
	}
	secret, isDefined := secrets.byRef[ref]
	if !isDefined && ref.UsageType != "" {
		return hostCopy{}, secrets.unread
	}
	if !isDefined {
		_, err := k.Files.Secret(ref.ID)
		return hostCopy{}, unlessAbsent(err)
	}
	if !secret.HasValue {
		return hostCopy{Secret: secret}, nil
	}

	sum, err := k.fingerprint(ctx, secret.UUID)
	if err != nil {
		return hostCopy{Secret: secret}, err
	}
	return hostCopy{Secret: secret, Proof: proofOf(salt, sum)}, nil
}

func unlessAbsent(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (k *Keeper) describeFilter(name string) (hostCopy, error) {
	text, err := k.Files.Definition(objects.FilterDir, name)
	if err != nil {
		return hostCopy{}, unlessAbsent(err)
	}
	filter, err := objects.ParseFilter(text)
	return hostCopy{Proof: filter.Digest, Refers: filter.Refers}, err
}

// fingerprint reads a value only if its file has changed, because decrypting one can take a program.
func (k *Keeper) fingerprint(ctx context.Context, uuid string) ([sha256.Size]byte, error) {
	files := dirstamp.OfPaths(string(k.Files), objects.ValuePaths(uuid)...)
	cached, _ := k.prints.Load(uuid)
	if known, isKnown := cached.(fingerprint); isKnown && files.Matches(known.files) {
		return known.sum, nil
	}
	value, err := k.value(ctx, uuid)
	if err != nil {
		return [sha256.Size]byte{}, err
	}
	fresh := fingerprint{files: files, sum: sha256.Sum256(value)}
	k.prints.Store(uuid, fresh)
	return fresh.sum, nil
}

func (k *Keeper) value(ctx context.Context, uuid string) ([]byte, error) {
	value, isPlain, err := k.Files.PlainValue(uuid)
	if isPlain || err != nil {
		return value, err
	}
	return k.Libvirt.Passphrase(ctx, api.Encryption{UUID: uuid})
}

// checkMember refuses a removed host. It looks at the storage first, because the host may have been set up again a moment ago.
func (k *Keeper) checkMember(ctx context.Context, host string) error {
	if !k.Removed(host) {
		return nil
	}
	isRemoved, err := k.RemovedNow(ctx, host)
	if err != nil {
		return err
	}
	if isRemoved {
		return api.Errorf(api.KindForbidden, "%s was removed from the cluster; to join again, run 'virtlvm setup' there", host)
	}
	return nil
}

func (k *Keeper) answerFetch(ctx context.Context, caller string, ref objects.Ref) (parcel, error) {
	if err := k.checkMember(ctx, caller); err != nil {
		return parcel{}, err
	}
	if ref.Kind == objects.KindFilter {
		text, err := k.Files.Definition(objects.FilterDir, ref.ID)
		return parcel{XML: text}, err
	}

	secret := k.readSecrets().byRef[ref]
	if !secret.HasValue {
		return parcel{}, api.Errorf(api.KindInUse, "%s has no persistent %s with a value", k.Host, ref)
	}
	text, err := k.Files.Definition(objects.SecretDir, secret.UUID)
	if err != nil {
		return parcel{}, err
	}
	value, err := k.value(ctx, secret.UUID)
	if err != nil {
		return parcel{}, err
	}
	return parcel{XML: text, Value: value}, nil
}
