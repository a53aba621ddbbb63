package deletion

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// inventory collects the images of a guest.
type inventory struct {
	uuid     string
	volumes  map[string]model.Volume // all managed ones, by name
	images   []image
	overlays map[string][]string // the images directly above each one
}

// images lists what a guest consists of, its disks first, and decides what stays.
func (k deleter) images(
	ctx context.Context, g lookup.Guest, dom *domain.Domain, rec record.Record, all []model.Volume, s scope,
) ([]image, error) {
	inv := &inventory{uuid: g.UUID, volumes: map[string]model.Volume{}, overlays: map[string][]string{}}
	for _, v := range all {
		inv.volumes[v.Name()] = v
	}
	tree, err := record.Snapshots.Read(rec)
	if err != nil {
		return nil, err
	}
	for i := 0; dom != nil && i < len(dom.Disks); i++ {
		if err := k.addDisk(ctx, inv, g, dom.Disks[i], tree, s.Keep); err != nil {
			return nil, err
		}
	}
	inv.addLeftovers(all)
	inv.addSnapshots(tree, dom != nil)
	inv.addRemainder(g, all)
	disks := model.DisksOf(all)
	inv.addOwned(disks, all)
	inv.addSelected(disks, s.Disks)
	inv.spare(disks, s.Disks)

	var candidates []model.Volume
	for _, im := range inv.images {
		if im.Stays == "" {
			candidates = append(candidates, inv.volumes[im.Name])
		}
	}
	needed, err := k.Engine.Needed(ctx, g.UUID, candidates, inv.overlays)
	for i := range inv.images {
		switch im := &inv.images[i]; {
		case im.Stays != "":
		case needed[im.Name] != "":
			im.Stays = "it " + needed[im.Name]
		case s.Keep:
			im.Own, im.Stays = true, "--keep-volumes was specified"
		default:
			im.Own, im.Zero = true, k.ZeroFirst(deps.VGOf(im.Name))
		}
	}
	return inv.images, err
}

// add notes an image. A reason to keep it prevails, whichever of its uses gives it.
func (inv *inventory) add(im image) {
	switch v, managed := inv.volumes[im.Name]; {
	case managed:
		if im.ID, im.Size = v.ID, v.Size; v.Template() {
			im.Stays = "it is a template"
		}
	case strings.HasPrefix(im.Name, "/"):
		im.Stays = "it is outside the shared storage"
	default:
		im.Stays = "it does not exist in a volume group that virtlvm manages on this host"
	}
	if i := inv.index(im.Name); i >= 0 {
		inv.images[i].Stays = cmp.Or(inv.images[i].Stays, im.Stays)
		return
	}
	inv.images = append(inv.images, im)
}

func (inv *inventory) index(name string) int {
	return slices.IndexFunc(inv.images, func(im image) bool { return im.Name == name })
}

// doomed reports whether an interrupted deletion of the guest has marked a volume.
func (inv *inventory) doomed(name string) bool {
	key, marked := inv.volumes[name].HasTagOf(model.TagDeleting + inv.uuid + ":")
	return marked && inv.volumes[name].HasTag(model.TagIncomplete+key)
}

func (inv *inventory) link(below, above string) {
	inv.overlays[below] = append(inv.overlays[below], above)
}

// addDisk adds the backing chain of a disk or another device.
func (k deleter) addDisk(ctx context.Context, inv *inventory, g lookup.Guest, d domain.Disk, tree *chain.Tree, keep bool) error {
	above := k.Local().ImageName(d.Source)
	top, managed := inv.volumes[above]
	if !d.Drive() && !managed { // firmware, a kernel or a state file
		return nil
	}
	if len(d.Unknown) > 0 && managed && !keep {
		return deps.Unsupported("disk %s has %s, which virtlvm does not recognise; remove that with 'virsh edit', or specify --keep-volumes", d.Target, strings.Join(d.Unknown, ", "))
	}
	layers, unread := k.Engine.Chain(ctx, d)
	if managed && !keep {
		tolerate.Warn(ctx, "find all layers of disk "+d.Target+", so some may remain", unread)
	}
	if len(layers) == 0 {
		layers = []storage.Layer{{}}
	}
	for i, l := range layers {
		im := image{Name: above, Disk: d.Target, What: "disk", Stays: topStays(g, d, top), Tags: l.Tags()}
		if i > 0 {
			im.Name, im.What, im.Stays = cmp.Or(l.Volume, l.Path), "snapshot layer", ""
			if known, ok := tree.Layers[l.Path]; (!ok || known.Foreign) && !inv.volumes[im.Name].Frozen() {
				im.Stays = "it is a base image that no snapshot of the guest has frozen"
			}
			inv.link(im.Name, above)
		} else if d.Role == model.RoleReadOnly {
			im.What = "medium"
		}
		if above = im.Name; im.Name == "" { // on the network
			break
		}
		if inv.add(im); l.DataFile != "" {
			data := image{Name: k.Local().ImageName(domain.Source{Path: l.DataFile}), Disk: d.Target, What: "external data file"}
			inv.add(data)
			inv.link(data.Name, im.Name)
		}
	}
	return nil
}

// topStays returns why the top image of a disk is not the guest's own, or "".
func topStays(g lookup.Guest, d domain.Disk, v model.Volume) string {
	switch {
	case d.Role == model.RoleShareable:
		return "it is shareable"
	case d.Role != model.RoleWritable && !v.HasTag(model.TagMedium):
		return "it is read-only, and was not made for this guest"
	case v.HasTag(model.TagDetached + g.UUID):
		return staysDetachedLive
	case d.Transient:
		return "it is the base of a transient disk"
	case g.Registered, d.Device != "disk", v.HasTag(model.TagLayer + g.UUID):
		return ""
	}
	for _, c := range g.Copies { // it may have been detached there in order to keep it
		if !slices.ContainsFunc(c.Disks, func(o lookup.Disk) bool { return o.Target == d.Target }) {
			return "the definition on " + c.Host + " lacks it"
		}
	}
	return ""
}

// addLeftovers adds what moves, restores and snapshot commands have kept, unless it has been made usable again.
func (inv *inventory) addLeftovers(all []model.Volume) {
	for _, v := range all {
		if what := v.Leftover(inv.uuid); what != "" {
			inv.add(image{Name: v.Name(), What: what})
		}
	}
}

// addSnapshots adds the layers of other branches and of detached disks, and those of unfinished snapshot commands.
func (inv *inventory) addSnapshots(tree *chain.Tree, defined bool) {
	exists := func(l chain.Layer) bool {
		v, found := inv.volumes[l.Volume]
		return found && (v.ID == l.ID || l.ID == model.VolumeID{} && v.HasTag(model.TagLayer+inv.uuid))
	}
	for _, path := range slices.Sorted(maps.Keys(tree.Layers)) {
		l := tree.Layers[path]
		if l.Foreign || !exists(l) {
			continue
		}
		if inv.link(tree.Layers[l.Parent].Volume, l.Volume); inv.index(l.Volume) >= 0 {
			continue
		}
		im := image{Name: l.Volume, What: "snapshot layer", Tags: storage.Layer{Image: l.Image}.Tags()}
		switch {
		case !tree.InSnapshots(path):
			im.Stays = staysOutside
		case tree.Writable(path) && !inv.volumes[l.Volume].Retired() && !inv.doomed(l.Volume) && (defined || tree.Detached(path)):
			im.Stays = staysDetached

		}
		inv.add(im)
	}
	unused := slices.DeleteFunc(slices.Clone(tree.Garbage), func(l chain.Layer) bool { return !inv.volumes[l.Volume].Retired() })
	if tree.Pending != nil {
		unused = slices.AppendSeq(unused, maps.Values(tree.Pending.Overlays))
	}
	slices.SortFunc(unused, func(a, b chain.Layer) int { return cmp.Compare(a.Volume, b.Volume) })
	for _, l := range unused {
		if exists(l) && l.Generated() {
			inv.add(image{Name: l.Volume, What: "unused snapshot layer"})
		}
	}
}

// addRemainder adds what only a tag or an outdated definition connects with the guest.
func (inv *inventory) addRemainder(g lookup.Guest, all []model.Volume) {
	for _, v := range all {
		switch {
		case inv.index(v.Name()) >= 0:
		case inv.doomed(v.Name()):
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
