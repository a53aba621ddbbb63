package layers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// resolveCommand returns the command that declares the disks of a guest's definition on a host current.
func resolveCommand(guest, host string) api.Remedy {
	return api.Advise("virtlvm guest resolve %s --keep %s", guest, host)
}

func chooseImage(guest, host string) api.Text {
	return api.Textf("make the definition name the current image (%s), then run %s",
		api.Advise("virsh edit %s", guest), resolveCommand(guest, host))
}

// undecidedError does not offer the new image as an equal choice, because it is unusable unless the job has ended.
func undecidedError(v model.Volume, s model.Switch, remedy api.Text) error {
	return api.Errorf(api.KindHeld, "it is unknown whether %s has the newest writes, because libvirt had begun to switch the guest to %s; "+
		"that image is unfinished unless virsh has reported the pivot or snapshot, or libvirt crashed during it; %s",
		origin(v, s), s.To, remedy)
}

// otherGuestRemedy is for a switch of a guest whose name is not known here.
func otherGuestRemedy(s model.Switch) api.Text {
	return api.Textf("unless the guest with UUID %s is still running, try to start it, which explains the choice", s.Guest)
}

// Start is a guest that is about to start.
type Start struct {
	UUID, Guest string
	Images      []inventory.Image
	Complete    bool // Images has the whole chains
	Circumstances
}

// Circumstances can explain why a start names an outdated file. Each function is optional, and only called in that case.
type Circumstances struct {
	// Reverting reports whether libvirt is reverting to a snapshot. It then adds a new overlay before the guest runs.
	Reverting func() bool
	// LastRun returns when the guest last started or stopped on this host.
	LastRun func() time.Time
}

// writes reports whether an image is the top of a disk, or of any disk if that is "".
func (s Start) writes(rs *inventory.Resolver, name model.ImageName, disk string) bool {
	return slices.ContainsFunc(s.Images, func(im inventory.Image) bool {
		writable := im.Role == model.RoleWritable || im.Role == model.RoleShareable
		isOfDisk := disk == "" || im.Disk == disk
		return writable && isOfDisk && Name(rs, im.Source) == name
	})
}

func (s Start) undecided(rs *inventory.Resolver, v model.Volume, open model.Switch) error {
	if open.Guest != s.UUID {
		return undecidedError(v, open, otherGuestRemedy(open))
	}
	return undecidedError(v, open, api.Textf("unless the guest is still running, continue with its present definition by running %s, "+
		"or change that first with %s", resolveCommand(s.Guest, rs.Host), api.Advise("virsh edit %s", s.Guest)))
}

// CheckStart refuses the images of a starting guest if newer writes may be elsewhere. It runs no program.
func CheckStart(rs *inventory.Resolver, s Start) error {
	var outdated []model.OutdatedImage
	for _, im := range s.Images {
		if !im.Managed {
			continue
		}
		v := rs.Catalog.Latest(im.Need.Volume)
		for _, open := range v.Switches() {
			// If the guest writes both, the new image was for another disk.
			if s.writes(rs, origin(v, open), "") && (open.Guest != s.UUID || !s.writes(rs, open.To, "")) {
				return s.undecided(rs, v, open)
			}
		}
		if v.Retired() && im.Role == model.RoleWritable {
			if err := s.checkTarget(rs, v); err != nil {
				return err
			}
		}
		outdated = append(outdated, v.OutdatedImages(s.UUID)...)
	}
	return s.checkOutdated(rs, outdated)
}

// checkOutdated refuses a top image that the guest has left.
func (s Start) checkOutdated(rs *inventory.Resolver, outdated []model.OutdatedImage) error {
	for _, o := range outdated {
		if !s.writes(rs, o.Image, o.Disk) {
			continue
		}
		if _, isCurrent := s.currentBelow(rs, o.Disk, outdated); isCurrent {
			continue
		}
		if s.Reverting != nil && s.Reverting() {
			return nil
		}
		return api.Errorf(api.KindHeld, "%s is outdated: disk %s has continued on another image; %s",
			o.Image, o.Disk, chooseImage(s.Guest, rs.Host))
	}
	return nil
}

// checkTarget refuses a retired volume with the right remedy if the guest may have returned to it.
func (s Start) checkTarget(rs *inventory.Resolver, target model.Volume) error {
	for _, v := range rs.Catalog.CachedWhere(func(v model.Volume) bool { return v.HasSwitchOf(s.UUID) }) {
		for _, open := range v.Switches() {
			if open.Guest == s.UUID && open.To == model.NameImage(target.Name()) {
				return s.undecided(rs, v, open)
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
			return undecidedError(v, s, otherGuestRemedy(s))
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
	var caution string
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
				return nil, "", api.Errorf(api.KindInUse, "the definition has neither %s nor %s; enter the current one with %s, and try again",
					origin(v, s), s.To, api.Advise("virsh edit %s", d.Name))
			case !gu.Writes(d, s.To):
				unused = append(unused, s.To.String())
			case depth < 0:
				unused = append(unused, origin(v, s).String())
				caution = ", and " + s.To.String() + " is unfinished unless virsh has reported the pivot"
			}
		}
	}
	if len(unused) > 0 {
		slices.Sort(unused)
		loss = fmt.Sprintf("the guest does not get writes that only %s has%s", strings.Join(slices.Compact(unused), " or "), caution)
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
		_, err := gu.resolveSwitches(ctx, d, chosen)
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
