package deletion

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// collection has the images of a guest.
type collection struct {
	uuid     string
	volumes  map[string]model.Volume // all managed ones, by name
	images   []image
	overlays map[string][]string // the images directly above each one
}

// images lists what a guest consists of, its disks first, and decides what stays.
func (k deleter) images(
	ctx context.Context, g lookup.Guest, dom *domain.Domain, rec record.Record, volumes stock, s scope,
) ([]image, error) {
	inv := &collection{uuid: g.UUID, volumes: volumes.byName, overlays: map[string][]string{}}
	tree, err := record.Snapshots.Read(rec)
	if err != nil {
		return nil, err
	}
	if dom != nil {
		for _, d := range dom.Disks {
			if err := k.addDisk(ctx, inv, g, d, tree, s.Keep); err != nil {
				return nil, err
			}
		}
	}
	related := volumes.relatedTo(g.UUID)
	inv.addLeftovers(related)
	inv.addSnapshots(tree, dom != nil)
	inv.addUnusedLayers(tree)
	inv.addRemainder(g, related)
	inv.addOwned(volumes.disks, related)
	inv.addSelected(volumes.disks, s.Disks)
	inv.spare(volumes.disks, s.Disks)
	if err := k.decideOwn(ctx, inv, s.Keep); err != nil {
		return nil, err
	}
	return inv.images, nil
}

// decideOwn keeps the volumes that something else needs. The others are the guest's own.
func (k deleter) decideOwn(ctx context.Context, inv *collection, keep bool) error {
	var candidates []model.Volume
	for _, im := range inv.images {
		if isDoomed(im) {
			candidates = append(candidates, inv.volumes[im.Name])
		}
	}
	needed, err := k.Engine.Needed(ctx, inv.uuid, candidates, inv.overlays)
	if err != nil {
		return err
	}

	for i := range inv.images {
		im := &inv.images[i]
		if !isDoomed(*im) {
			continue
		}
		if needed[im.Name] != "" {
			im.Stays = "it " + needed[im.Name]
			continue
		}
		im.Own = true
		if keep {
			im.Stays = "--keep-volumes was specified"
			continue
		}
		im.Zero = k.ZeroFirst(ctx, managedlv.VGOf(im.Name))
	}
	return nil
}

// add notes an image. A reason to keep it prevails, whichever of its uses gives it.
func (inv *collection) add(im image) {
	v, managed := inv.volumes[im.Name]
	if managed {
		im.ID = v.ID
		im.Size = v.Size
	}
	switch {
	case !managed && strings.HasPrefix(im.Name, "/"):
		im.Stays = "it is outside the shared storage"
	case !managed:
		im.Stays = "it does not exist in a volume group that virtlvm manages on this host"
	case v.Template():
		im.Stays = "it is a template"
		im.Lacked = false
	}

	if i := inv.index(im.Name); i >= 0 {
		if known := &inv.images[i]; known.Stays == "" {
			known.Stays = im.Stays
			known.Lacked = im.Lacked
		}
		return
	}
	inv.images = append(inv.images, im)
}

func (inv *collection) index(name string) int {
	return slices.IndexFunc(inv.images, func(im image) bool { return im.Name == name })
}

// isMarked reports whether an interrupted deletion of the guest has marked a volume.
func (inv *collection) isMarked(name string) bool {
	key, marked := inv.volumes[name].HasTagOf(model.TagDeleting + inv.uuid + ":")
	return marked && inv.volumes[name].HasTag(model.TagIncomplete+key)
}

func (inv *collection) link(below, above string) {
	inv.overlays[below] = append(inv.overlays[below], above)
}

// addDisk adds the backing chain of a disk or another device.
func (k deleter) addDisk(ctx context.Context, inv *collection, g lookup.Guest, d domain.Disk, tree *chain.Tree, keep bool) error {
	topName := k.Local().ImageName(d.Source)
	top, managed := inv.volumes[topName]
	if !d.Drive() && !managed { // firmware, a kernel or a state file
		return nil
	}
	mayDelete := managed && !keep
	if mayDelete && len(d.Unknown) > 0 {
		return refuse.Unsupported("disk %s has %s, which virtlvm does not recognise; remove that with %s, or specify --keep-volumes",
			d.Target, strings.Join(d.Unknown, ", "), api.Advise("virsh edit"))
	}
	layers, unread := k.Engine.Chain(ctx, d)
	if mayDelete {
		tolerate.Warn(ctx, "find all layers of disk "+d.Target+", so some may remain", unread)
	}
	if len(layers) == 0 { // the top image is known from the definition
		layers = []storage.Layer{{}}
	}

	var above string
	for depth, layer := range layers {
		im := image{Disk: d.Target, Tags: layer.Tags()}
		if depth == 0 {
			im.Name = topName
			im.What = topKind(d)
			im.Stays, im.Lacked = topStays(g, d, top)
		} else {
			im.Name = cmp.Or(layer.Volume, layer.Path)
			im.What = "snapshot layer"
			im.Stays = backingStays(tree, layer, inv.volumes[im.Name])
			inv.link(im.Name, above)
		}
		if im.Name == "" { // on the network
			return nil
		}

		inv.add(im)
		if layer.DataFile != "" {
			data := image{Name: k.Local().ImageName(domain.Source{Path: layer.DataFile}), Disk: d.Target, What: "external data file"}
			inv.add(data)
			inv.link(data.Name, im.Name)
		}
		above = im.Name
	}
	return nil
}

func topKind(d domain.Disk) string {
	if d.Role == model.RoleReadOnly {
		return "medium"
	}
	return "disk"
}

// backingStays returns why a backing image is not the guest's own, or "".
func backingStays(tree *chain.Tree, layer storage.Layer, v model.Volume) string {
	known, inTree := tree.Layers[layer.Path]
	isOwnLayer := inTree && !known.Foreign
	if isOwnLayer || v.Frozen() {
		return ""
	}
	return "it is a base image that no snapshot of the guest has frozen"
}

// topStays returns why the top image of a disk is not the guest's own, or "".
func topStays(g lookup.Guest, d domain.Disk, v model.Volume) (why string, isLacked bool) {
	switch {
	case d.Role == model.RoleShareable:
		return "it is shareable", false
	case d.Role != model.RoleWritable && !v.HasTag(model.TagMedium):
		return "it is read-only, and was not made for this guest", false
	case v.HasTag(model.TagDetached + g.UUID):
		return staysDetachedLive, false
	case d.Transient:
		return "it is the base of a transient disk", false
	case g.Registered, d.Device != "disk", v.HasTag(model.TagLayer + g.UUID):
		return "", false
	}
	for _, c := range g.Copies { // it may have been detached there in order to keep it
		if !slices.ContainsFunc(c.Disks, func(o lookup.Disk) bool { return o.Target == d.Target }) {
			return "the definition on " + c.Host + " lacks it", true
		}
	}
	return "", false
}

// addLeftovers adds what moves, restores and snapshot commands have kept, unless it has been made usable again.
func (inv *collection) addLeftovers(all []model.Volume) {
	for _, v := range all {
		if what := v.Leftover(inv.uuid); what != "" {
			inv.add(image{Name: v.Name(), What: what})
		}
	}
}

// exists reports whether a layer of the snapshot tree is still the volume of its name. One that was only planned has no ID.
func (inv *collection) exists(l chain.Layer) bool {
	v, found := inv.volumes[l.Volume]
	if !found {
		return false
	}
	if l.ID == (model.VolumeID{}) {
		return v.HasTag(model.TagLayer + inv.uuid)
	}
	return v.ID == l.ID
}

// addSnapshots adds the layers of other branches and of detached disks. defined is set if the guest has a definition.
func (inv *collection) addSnapshots(tree *chain.Tree, defined bool) {
	for _, path := range slices.Sorted(maps.Keys(tree.Layers)) {
		l := tree.Layers[path]
		if l.Foreign || !inv.exists(l) {
			continue
		}
		inv.link(tree.Layers[l.Parent].Volume, l.Volume)
		if inv.index(l.Volume) >= 0 {
			continue
		}

		im := image{Name: l.Volume, What: "snapshot layer", Tags: storage.Layer{Image: l.Image}.Tags()}
		isUsableTop := tree.Writable(path) && !inv.volumes[l.Volume].Retired() && !inv.isMarked(l.Volume)
		wasDetached := defined || tree.Detached(path) // the definition's disks are listed already
		switch {
		case !tree.InSnapshots(path):
			im.Stays = staysOutside
		case isUsableTop && wasDetached:
			im.Stays = staysDetached
		}
		inv.add(im)
	}
}

// addUnusedLayers adds what unfinished snapshot commands have left.
func (inv *collection) addUnusedLayers(tree *chain.Tree) {
	unused := slices.DeleteFunc(slices.Clone(tree.Garbage), func(l chain.Layer) bool { return !inv.volumes[l.Volume].Retired() })
	if tree.Pending != nil {
		unused = slices.AppendSeq(unused, maps.Values(tree.Pending.Overlays))
	}
	slices.SortFunc(unused, func(a, b chain.Layer) int { return cmp.Compare(a.Volume, b.Volume) })
	for _, l := range unused {
		if inv.exists(l) && l.Generated() {
			inv.add(image{Name: l.Volume, What: "unused snapshot layer"})
		}
	}
}

// addRemainder adds what only a tag or an outdated definition connects with the guest.
func (inv *collection) addRemainder(g lookup.Guest, all []model.Volume) {
	for _, v := range all {
		switch {
		case inv.index(v.Name()) >= 0:
		case inv.isMarked(v.Name()):
			inv.add(image{Name: v.Name(), What: "remainder of an interrupted deletion"})
		case v.HasTag(model.TagLayer + inv.uuid):
			inv.add(image{Name: v.Name(), Stays: "it is tagged as a layer of the guest, but is in none of its snapshots"})
		case v.HasTag(model.TagGuest+inv.uuid) && v.HasTag(model.TagMedium):
			inv.add(image{Name: v.Name(), What: "ejected medium"})
		case v.HasTag(model.TagGuest + inv.uuid):
			inv.add(image{Name: v.Name(), Stays: staysDetached})
		}
	}
	for _, c := range g.Copies {
		for _, d := range c.Disks {
			if _, managed := inv.volumes[d.Top()]; managed && inv.index(d.Top()) < 0 {
				inv.add(image{Name: d.Top(), Disk: d.Target, Stays: "only the outdated definition on " + c.Host + " has it"})
			}
		}
	}
}
