package record

import (
	"cmp"
	"context"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

// Searcher searches all records, and decodes only those whose headers have changed since its last search. The zero value is ready. It
// is safe for concurrent use.
type Searcher struct {
	mu   sync.Mutex
	last map[model.VolumeID]searched // replaced, but never modified
}

// searched is what a search needs of a record, or the reason why it cannot be read. It omits the NVRAM and TPM state, which are large.
// Searches share it, so nothing that it points to may be modified.
type searched struct {
	uuid   string // in the tag of its volume
	name   string
	unread error

	// The references remain valid while the volume has this header, which includes their checksum, and the same tag.
	header       header
	isRegistered bool

	isProtected bool
	// definitions are the registered one and its conflicting edits. With badDefinition, they are those that precede the unreadable one.
	definitions   []*domain.Domain
	savedOn       string
	badDefinition error
	tree          *chain.Tree
	intent        *Intent
	badSnapshots  error // of the tree or the intent
}

// allRecords has the records among all volumes.
type allRecords struct {
	records   []searched
	protected []string // storage.Records.Protected
}

// readAll reads the header of every record, and the content of those that have changed.
func (k *Searcher) readAll(ctx context.Context, catalog *inventory.Catalog, root string, all []model.Volume) (read allRecords) {
	var volumes []model.Volume
	segments := map[string]map[string][]lvm.Extent{}
	for _, lv := range all {
		if _, isRecord := lv.HasTagOf(model.TagRecord); !isRecord {
			continue
		}
		volumes = append(volumes, lv)
		if segments[lv.VG] == nil {
			var failure error
			segments[lv.VG], failure = catalog.Segments(ctx, lv.VG)
			tolerate.Log(ctx, "locate the volumes of a volume group", failure) // readUnless tries again
		}
	}

	k.mu.Lock()
	last := k.last
	k.mu.Unlock()
	store := Store{Engine: readOnlyEngine{catalog: catalog}, Root: root}
	read.records = make([]searched, len(volumes))
	_ = env.ReadEach(len(volumes), func(i int) error { //nolint:errcheck // each record has its own error
		lv := volumes[i]
		read.records[i] = store.readReferences(ctx, lv, segments[lv.VG][lv.LV], last[lv.ID])
		return nil
	})

	next := make(map[model.VolumeID]searched, len(volumes))
	for i, r := range read.records {
		next[volumes[i].ID] = r
		if r.isProtected {
			read.protected = append(read.protected, r.uuid)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last = next
	return read
}

// readReferences returns the result of an earlier search if the record is the same.
func (s Store) readReferences(ctx context.Context, v model.Volume, segments []lvm.Extent, earlier searched) searched {
	uuid, _ := v.HasTagOf(model.TagRecord)
	isRegistered := v.HasTag(model.TagRegistered)
	isKnown := func(h header) bool {
		isSameVolume := uuid == earlier.uuid && isRegistered == earlier.isRegistered
		return isSameVolume && h.Generation > 0 && h == earlier.header
	}
	r, h, err := s.readUnless(ctx, v, segments, isKnown)
	if isKnown(h) {
		return earlier
	}

	found := searched{uuid: uuid, name: r.Name, unread: err, header: h, isRegistered: isRegistered, isProtected: r.Protected()}
	if err != nil {
		return found
	}
	found.definitions, found.savedOn, found.badDefinition = registeredDefinitions(r)
	tree, noTree := Snapshots.Read(r)
	intent, noIntent := Intents.Read(r)
	found.tree = tree
	found.intent = intent
	found.badSnapshots = cmp.Or(noTree, noIntent)
	return found
}

// registeredDefinitions returns the definition in a record with its conflicting edits, and the host on which the guest is saved.
// With an error, it returns the definitions that precede the unreadable one.
func registeredDefinitions(r Record) (all []*domain.Domain, savedOn string, _ error) {
	if !r.Volume.HasTag(model.TagRegistered) {
		return nil, "", nil
	}
	g, err := registration.Decode(r.Sections)
	if api.KindOf(err) == api.KindUnsupported {
		return nil, "", api.NewError(api.KindUnsupported, r.Volume.Name()+": "+err.Error())
	}
	if err != nil {
		return nil, "", nil //nolint:nilerr // it contains no definition
	}
	for _, d := range append(g.Conflicts, g.Definition) {
		dom, err := domain.ParseCached([]byte(d.XML))
		if err != nil {
			return all, g.Run.SavedOn(), api.NewError(api.KindUnknown, r.Volume.Name()+": "+err.Error())
		}
		all = append(all, dom)
	}
	return all, g.Run.SavedOn(), nil
}
