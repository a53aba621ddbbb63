package layers

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

const chooseImage = "make the guest's definition name the current image ('virsh edit'), " +
	"then run 'virtlvm guest resolve GUEST --keep HOST' with the host of that definition"

func undecidedError(v model.Volume, s model.Switch) error {
	return api.Errorf(api.KindHeld, "it is unknown whether %s or %s has the newest writes, because libvirt may have switched "+
		"the guest from one to the other; unless the guest is still running, %s", origin(v, s), s.To, chooseImage)
}

// CheckStart refuses the images of a starting guest if newer writes may be elsewhere. It runs no program.
func CheckStart(rs *inventory.Resolver, owner string, images []inventory.Image) error {
	written := func(name model.ImageName, disk string) bool {
		return slices.ContainsFunc(images, func(im inventory.Image) bool {
			writable := im.Role == model.RoleWritable || im.Role == model.RoleShareable
			return writable && (disk == "" || im.Disk == disk) && Name(rs, im.Source) == name
		})
	}
	for _, im := range images {
		if !im.Managed {
			continue
		}
		v := rs.Catalog.Latest(im.Need.Volume)
		for _, s := range v.Switches() {
			// If the guest writes both, the new image was for another disk.
			if written(origin(v, s), "") && (s.Guest != owner || !written(s.To, "")) {
				return undecidedError(v, s)
			}
		}
		if v.Retired() && im.Role == model.RoleWritable {
			if err := checkTarget(rs, owner, v); err != nil {
				return err
			}
		}
		for _, o := range v.OutdatedImages(owner) {
			if written(o.Image, o.Disk) {
				return api.Errorf(api.KindHeld, "%s is outdated: disk %s has continued on another image; %s", o.Image, o.Disk, chooseImage)
			}
		}
	}
	return nil
}

// checkTarget refuses a retired volume with the right remedy if a guest may have returned to it.
func checkTarget(rs *inventory.Resolver, guest string, target model.Volume) error {
	for _, v := range rs.Catalog.CachedWhere(func(v model.Volume) bool { return v.HasSwitchOf(guest) }) {
		for _, s := range v.Switches() {
			if s.Guest == guest && s.To == model.NameImage(target.Name()) {
				return undecidedError(v, s)
			}
		}
	}
	return nil
}

// CheckDecided refuses a volume that a guest may have left, unless that guest still has it on this host.
func (gu *Guard) CheckDecided(v model.Volume) error {
	for _, s := range v.Switches() {
		held := gu.Holds.Any(func(h model.Hold) bool { return h.Owner == s.Guest && h.Volume == v.ID && h.Attempt.Seen })
		if s.From == "" && !held && !v.Retired() {
			return undecidedError(v, s)
		}
	}
	return nil
}

// Undecided returns the volumes whose tags Choose would change, and says what the choice of a definition gives up.
func (gu *Guard) Undecided(ctx context.Context, d *domain.Domain) (carriers []model.Volume, loss string, _ error) {
	if _, err := gu.Resolver.Catalog.ManagedVolumes(ctx); err != nil {
		return nil, "", err
	}
	var unused []string
	for _, v := range gu.carriers(d) {
		v = gu.Resolver.Catalog.Latest(v)
		revived := len(gu.revived(d, v)) > 0
		if revived || v.HasSwitchOf(d.UUID) {
			carriers = append(carriers, v)
		}
		if revived {
			unused = append(unused, "a later image")
		}
		for _, s := range v.Switches() {
			_, depth := gu.DiskWith(d, origin(v, s))
			_, targetDepth := gu.DiskWith(d, s.To)
			switch {
			case s.Guest != d.UUID:
			case depth < 0 && targetDepth < 0 && gu.writesRetired(d):
				return nil, "", api.Errorf(api.KindInUse, "the definition has neither %s nor %s; %s", origin(v, s), s.To, chooseImage)
			case !gu.Writes(d, s.To):
				unused = append(unused, s.To.String())
			case depth < 0:
				unused = append(unused, origin(v, s).String())
			}
		}
	}
	if len(unused) > 0 {
		slices.Sort(unused)
		loss = fmt.Sprintf("the guest does not get writes that only %s has", strings.Join(slices.Compact(unused), " or "))
	}
	return carriers, loss, nil
}

// writesRetired reports whether a definition is outdated according to the latest listings.
func (gu *Guard) writesRetired(d *domain.Domain) bool {
	retired := gu.Resolver.Catalog.CachedWhere(model.Volume.Retired)
	return slices.ContainsFunc(retired, func(v model.Volume) bool { return gu.Writes(d, model.NameImage(v.Name())) })
}

// Choose settles all switches of a guest that runs nowhere in favour of a definition.
func (gu *Guard) Choose(ctx context.Context, d *domain.Domain) error {
	return gu.serialized(ctx, d.UUID, func() error {
		_, err := gu.settle(ctx, d, chosen)
		return err
	})
}

// reject keeps a failed host from starting the guest with the image of a switch that an administrator has decided against.
func (gu *Guard) reject(ctx context.Context, d *domain.Domain, disk domain.Disk, v model.Volume, s model.Switch) error {
	if disk.Target == "" || gu.Writes(d, s.To) {
		return nil
	}
	if name := s.To.String(); !strings.HasPrefix(name, "/") {
		target, managed, err := gu.locate(ctx, domain.Source{Path: "/dev/" + name})
		if err != nil {
			return err
		}
		if managed {
			v = target
		}
	}
	return gu.apply(ctx, d, gu.outdate(d, disk, v, s.To))
}
