package move

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// guestDisk is a disk on a managed volume or in a file.
type guestDisk struct {
	domain.Disk
	name   string       // "vg/lv", or the path of the file
	volume model.Volume // zero for a file
	named  bool         // with --disk
}

func (d guestDisk) inFile() bool { return filepath.IsAbs(d.name) }

func (k mover) movableGuest(ctx context.Context, name string) (dom *domain.Domain, running bool, _ error) {
	g, err := k.Lookup().Resolve(ctx, name)
	if err == nil {
		err = cmp.Or(g.CheckCurrent(), g.CheckNotSaved())
	}
	if err != nil {
		return nil, false, err
	}
	if dom, running, err = k.Local().Find(name); err == nil && running {
		_, err = k.Local().Running(name)
	}
	return dom, running, err
}

// planToStorage plans a move of disks within this host.
func (k guestMove) planToStorage(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	dom, running, err := k.movableGuest(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	to, err := k.destinationOf(ctx, args)
	if err != nil {
		return command.Plan{}, err
	}
	disks, err := k.disksOf(ctx, dom, args.Disks)
	if err != nil {
		return command.Plan{}, err
	}
	plan := movePlan{Thin: args.Thin, Tier: api.TierFull, Bandwidth: args.Bandwidth}
	images, err := k.planCompanions(ctx, &plan, args, dom, disks)
	if err != nil {
		return command.Plan{}, err
	}
	if running && plan.Relocation != nil {
		plan.Guest, plan.UUID = dom.Name, dom.UUID
	}
	var stays []api.PlannedVolume
	for _, disk := range disks {
		why := k.whyStays(ctx, disk, to, len(args.Disks) > 0)
		if why == unselectedFile {
			plan.Left = append(plan.Left, fmt.Sprintf("%s (%s)", disk.Target, disk.name))
		}
		if why != "" {
			stays = append(stays, api.PlannedVolume{Volume: disk.name, Guest: dom.Name, Disk: disk.Target, Tier: api.TierStays, Reason: why})
			continue
		}
		if running && disk.inFile() { // for a volume, its lock identifies the guest
			plan.Guest, plan.UUID = dom.Name, dom.UUID
		}
		if err := k.planDisk(ctx, &plan, images.newDisk(disk, args.Format), disk, to); err != nil {
			return command.Plan{}, err
		}
		if plan.running() != running {
			return command.Plan{}, deps.InUse("the disks of the running guest %s differ from its definition; move them individually with 'virtlvm volume move'", args.Guest)
		}
	}
	if len(plan.Disks) == 0 && plan.Relocation.empty() {
		movable := "managed volume"
		if to.dir != "" {
			movable += " or file"
		}
		return command.Plan{}, deps.BadRequest("guest %s has no disk to move to %s: each disk is already there or is not a writable %s%s", args.Guest, cmp.Or(args.ToVG, args.ToDir), movable, plan.leftNote())
	}
	return k.assemblePlan(ctx, plan, args.ToVG, stays)
}

func (k guestMove) destinationOf(ctx context.Context, args api.GuestMoveArgs) (to destination, err error) {
	to = destination{vg: args.ToVG, name: args.Name}
	switch {
	case args.Name != "" && (len(args.Disks) != 1 || strings.Contains(args.Name, "/")):
		return to, deps.BadRequest("--name requires exactly one --disk, and a name without a slash")
	case args.ToDir == "":
		return to, nil
	case !filepath.IsAbs(args.ToDir):
		return to, deps.BadRequest("invalid directory %q; specify an absolute path", args.ToDir)
	}
	to.dir, err = k.Files.Resolve(ctx, args.ToDir+"/")
	return to, deps.Refusal(err)
}

// disksOf lists the disks that a move may concern. asked are the arguments of --disk.
func (k mover) disksOf(ctx context.Context, dom *domain.Domain, asked []string) (disks []guestDisk, err error) {
	unmatched := slices.Clone(asked)
	for _, disk := range dom.Disks {
		volume, managed, err := k.VolumeOf(ctx, dom, disk)
		if err != nil {
			return nil, err
		}
		d := guestDisk{Disk: disk, name: k.locate(disk.Source)}
		if managed {
			d.name, d.volume = volume.Name(), volume
		}
		wanted := func(s string) bool { return s == disk.Target || filepath.Clean(s) == d.name }
		d.named, unmatched = slices.ContainsFunc(asked, wanted), slices.DeleteFunc(unmatched, wanted)
		switch {
		case managed, d.inFile() && disk.Drive() && !strings.HasPrefix(d.name, "/dev/"):
			disks = append(disks, d)
		case d.named:
			return nil, deps.BadRequest("disk %s of guest %s is not on a managed volume or in an image file", disk.Target, dom.Name)
		}
	}
	if len(unmatched) > 0 {
		return nil, deps.BadRequest("guest %s has no disk %s", dom.Name, unmatched[0])
	}
	return disks, nil
}

const unselectedFile = "a file; select it with --disk to move it"

// whyStays returns "" for a disk that moves.
func (k guestMove) whyStays(ctx context.Context, disk guestDisk, to destination, selective bool) string {
	switch {
	case selective && !disk.named:
		return "not selected with --disk"
	case to.vg != "" && disk.volume.VG == to.vg:
		return "already in that volume group"
	case !disk.named && !disk.Drive():
		return "not a disk"
	case !disk.named && disk.Role != model.RoleWritable:
		return fmt.Sprintf("it is %s", disk.Role)
	case !disk.named && disk.inFile() && to.vg != "":
		return unselectedFile
	case disk.inFile() && to.dir != "":
		if path, err := k.Files.Resolve(ctx, disk.name); err == nil && filepath.Dir(path) == to.dir {
			return "already in that directory"
		}
	}
	return ""
}

func (k mover) planDisk(ctx context.Context, plan *movePlan, d moveDisk, disk guestDisk, to destination) error {
	switch {
	case to.dir != "" && disk.Device == "lun":
		return deps.Unsupported("disk %s (%s) is a LUN, which cannot be a file; select the other disks with --disk", disk.Target, disk.name)
	case disk.inFile() && disk.Transient:
		return deps.Unsupported("disk %s (%s) is transient and cannot be moved; select the other disks with --disk", disk.Target, disk.name)
	case disk.inFile():
		return deps.Refusal(k.planFileSource(ctx, plan, &d, disk.Disk, to))
	}
	if err := checkMovable(disk.volume); err != nil {
		return err
	}
	return k.planVolumeSource(ctx, plan, &d, disk.volume, to)
}

// leftNote names the file disks that --to-vg has not moved.
func (p movePlan) leftNote() string {
	if len(p.Left) == 0 {
		return ""
	}
	return fmt.Sprintf("; disks in files were not moved: %s; select them with --disk", strings.Join(p.Left, ", "))
}
