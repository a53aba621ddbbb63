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
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
)

// guestDisk is a disk on a managed volume, in a file or on another block device.
type guestDisk struct {
	domain.Disk
	name   string       // "vg/lv", or the path of the file or device
	uuid   string       // of its guest
	volume model.Volume // zero for a file
	named  bool         // selected with --disk
}

// inFile is also true for a block device outside the managed VGs.
func (d guestDisk) inFile() bool { return filepath.IsAbs(d.name) }

// onDevice reports whether the path of the disk is that of such a block device. A link elsewhere can also lead to one.
func (d guestDisk) onDevice() bool { return strings.HasPrefix(d.name, "/dev/") }

// movableGuest returns a guest as this host has it, and whether it is running. It refuses a guest whose current copy is
// not here, or that has a managed-save image.
func (k mover) movableGuest(ctx context.Context, name string) (dom *domain.Domain, isRunning bool, err error) {
	guest, err := k.Lookup().Resolve(ctx, name)
	if err != nil {
		return nil, false, err
	}
	if err := guest.CheckCurrent(); err != nil {
		return nil, false, err
	}
	if err := guest.CheckNotSaved(); err != nil {
		return nil, false, err
	}

	dom, isRunning, err = k.Local().Find(name)
	if err != nil {
		return nil, false, err
	}
	if isRunning {
		if _, err := k.Local().Interruptible(name); err != nil { // planHolder refuses a disk that is being copied
			return nil, false, err
		}
	}
	return dom, isRunning, nil
}

// planToStorage plans a move of disks within this host.
func (k guestMove) planToStorage(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	dom, isRunning, err := k.movableGuest(ctx, args.Guest)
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

	plan := movePlan{Thin: args.Thin, Tier: api.TierFull, Bandwidth: args.Bandwidth, PrecedesPrune: k.precedesPrune(ctx, args.Guest)}
	planner, err := k.planCompanions(ctx, &plan, args, dom, disks)
	if err != nil {
		return command.Plan{}, err
	}
	if isRunning && plan.Relocation != nil {
		plan.setRunning(dom.Name, dom.UUID)
	}

	var stays []api.PlannedVolume
	for _, disk := range disks {
		why := k.whyStays(ctx, disk, to, len(args.Disks) > 0)
		left := fmt.Sprintf("%s (%s)", disk.Target, disk.name)
		switch why {
		case unselectedFile:
			plan.Left = append(plan.Left, left)
		case unselectedDevice:
			plan.LeftDevices = append(plan.LeftDevices, left)
		}
		if why != "" {
			stays = append(stays, api.PlannedVolume{Volume: disk.name, Guest: dom.Name, Disk: disk.Target, Tier: api.TierStays, Reason: why})
			continue
		}

		if isRunning && disk.inFile() { // for a volume, its lock identifies the guest
			plan.setRunning(dom.Name, dom.UUID)
		}
		if err := k.planDisk(ctx, &plan, planner.newDisk(disk, args.Format), disk, to); err != nil {
			return command.Plan{}, err
		}
		if plan.running() != isRunning {
			return command.Plan{}, refuse.InUse("the disks of the running guest %s differ from its definition; "+
				"select those that both have with --disk, or apply the definition with %s",
				args.Guest, api.Advise("virtlvm guest reboot %s", args.Guest))
		}
	}

	if len(plan.Disks) == 0 && plan.Relocation.empty() {
		return command.Plan{}, nothingToMove(args, to, plan)
	}
	return k.assemblePlan(ctx, plan, args.ToVG, stays)
}

// nothingToMove is the refusal of a request for which every disk stays.
func nothingToMove(args api.GuestMoveArgs, to destination, plan movePlan) error {
	movable := "managed volume"
	if to.dir != "" {
		movable += " or file"
	}
	return refuse.BadRequest("guest %s has no disk to move to %s: each disk is already there or is not a writable %s",
		args.Guest, cmp.Or(args.ToVG, args.ToDir), withNotes(movable, plan.leftNotes()))
}

// destinationOf checks the destination of a request, and resolves its directory.
func (k guestMove) destinationOf(ctx context.Context, args api.GuestMoveArgs) (destination, error) {
	nameIsAllowed := len(args.Disks) == 1 && !strings.Contains(args.Name, "/")
	if args.Name != "" && !nameIsAllowed {
		return destination{}, refuse.BadRequest("--name requires exactly one --disk, and a name without a slash")
	}
	to := destination{vg: args.ToVG, name: args.Name}
	if args.ToDir == "" {
		return to, nil
	}

	if !filepath.IsAbs(args.ToDir) {
		return destination{}, refuse.BadRequest("invalid directory %q; specify an absolute path", args.ToDir)
	}
	dir, err := k.Files.Resolve(ctx, args.ToDir+"/")
	if err != nil {
		return destination{}, refuse.TimeoutAsRefusal(err)
	}
	to.dir = dir
	return to, nil
}

// disksOf lists the disks that a move may concern: those on managed volumes, in image files and on block devices. asked are
// the arguments of --disk, each of which must name one of them by its target, volume or path.
func (k mover) disksOf(ctx context.Context, dom *domain.Domain, asked []string) ([]guestDisk, error) {
	var disks []guestDisk
	unmatched := slices.Clone(asked)
	for _, device := range dom.Disks {
		volume, managed, err := k.GuestDisks().VolumeOf(ctx, dom, device)
		if err != nil {
			return nil, err
		}
		disk := guestDisk{Disk: device, name: k.locate(device.Source), uuid: dom.UUID}
		if managed {
			disk.name = volume.Name()
			disk.volume = volume
		}

		namesDisk := func(arg string) bool { return disk.isNamed(arg, dom) }
		disk.named = slices.ContainsFunc(asked, namesDisk)
		unmatched = slices.DeleteFunc(unmatched, namesDisk)

		if managed || (disk.inFile() && disk.Drive()) {
			disks = append(disks, disk)
		} else if disk.named {
			return nil, refuse.BadRequest("disk %s of guest %s is not on a volume or block device, or in an image file", disk.Target, dom.Name)
		}
	}

	if len(unmatched) > 0 {
		return nil, refuse.BadRequest("guest %s has no disk %s", dom.Name, unmatched[0])
	}
	return disks, nil
}

// isNamed reports whether an argument of --disk selects this disk of a guest. The CLI shortens both /dev/sdb and /dev/vg/lv by
// /dev/, so a target takes precedence over a device with that name.
func (d guestDisk) isNamed(arg string, dom *domain.Domain) bool {
	if slices.ContainsFunc(dom.Drives, func(drive domain.Drive) bool { return drive.Target == arg }) {
		return arg == d.Target
	}
	return arg == d.Target || filepath.Clean(arg) == d.name || "/dev/"+arg == d.name
}

// The reasons why a disk outside the managed VGs does not move by default.
const (
	unselectedFile   = "a file; select it with --disk to move it"
	unselectedDevice = "a block device; select it with --disk to move it to a volume group"
)

// whyStays returns the reason why a disk does not move, or "" if it moves. selective means that the request has --disk.
func (k guestMove) whyStays(ctx context.Context, disk guestDisk, to destination, selective bool) string {
	switch {
	case selective && !disk.named:
		return "not selected with --disk"
	case disk.named && to.name != "" && disk.isSeedToConvert():
		return ""
	case to.vg != "" && disk.volume.VG == to.vg:
		return "already in that volume group"
	case !disk.named && !disk.Drive():
		return "not a disk"
	case !disk.named && disk.Role != model.RoleWritable:
		return fmt.Sprintf("it is %s", disk.Role)
	case !disk.named && disk.onDevice():
		return unselectedDevice
	case !disk.named && disk.inFile() && to.vg != "":
		return unselectedFile
	case disk.inFile() && !disk.onDevice() && to.dir != "":
		path, err := k.Files.Resolve(ctx, disk.name)
		if err == nil && filepath.Dir(path) == to.dir {
			return "already in that directory"
		}
	}
	return ""
}

// movesToVG reports whether a request with --to-vg moves a disk.
func (k guestMove) movesToVG(ctx context.Context, disk guestDisk, args api.GuestMoveArgs) bool {
	return k.whyStays(ctx, disk, destination{vg: args.ToVG}, len(args.Disks) > 0) == ""
}

// planDisk checks that a disk of a guest can be copied, completes disk from it, and adds that to the plan.
func (k mover) planDisk(ctx context.Context, plan *movePlan, disk moveDisk, from guestDisk, to destination) error {
	if to.dir != "" && from.Device == "lun" {
		return refuse.Unsupported("disk %s (%s) is a LUN, which cannot be a file; select the other disks with --disk", from.Target, from.name)
	}
	if from.inFile() {
		if from.Transient {
			return refuse.Unsupported("disk %s (%s) is transient and cannot be moved; select the other disks with --disk", from.Target, from.name)
		}
		return refuse.TimeoutAsRefusal(k.planFileSource(ctx, plan, &disk, from, to))
	}

	if err := checkMovable(from.volume); err != nil {
		return err
	}
	return k.planVolumeSource(ctx, plan, &disk, from.volume, to)
}

// leftNotes names the disks that have stayed only because they were not selected.
func (p movePlan) leftNotes() []string {
	var notes []string
	if len(p.Left) > 0 {
		notes = append(notes, fmt.Sprintf("disks in files were not moved: %s; select them with --disk", strings.Join(p.Left, ", ")))
	}
	if len(p.LeftDevices) > 0 {
		notes = append(notes, fmt.Sprintf("disks on block devices were not moved: %s; select them with --disk and --to-vg",
			strings.Join(p.LeftDevices, ", ")))
	}
	return notes
}
