package move

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lun"
)

// openTimeout bounds the wait for a device that does not respond.
const openTimeout = 15 * time.Second

// deviceSurvey is what all live hosts do with a block device.
type deviceSurvey struct {
	uses     []api.VolumeUse
	activity map[string]string // by host; see api.DeviceAnswer
	activeOn string            // a host on which the guest is starting or running
	// refusal is set if a host uses the device itself.
	refusal error
	// incomplete says why a host has not answered.
	incomplete error
}

// surveyDevice asks this host and all other live ones.
func (k mover) surveyDevice(ctx context.Context, query api.DeviceQuery) deviceSurvey {
	path := query.Device.Path
	survey := deviceSurvey{activity: map[string]string{}}
	answers, missing := hosts.Ask(ctx, hosts.All(ctx, k.Engine, k.Host), k.Peers, callDeviceUses, k.answerDeviceUses, query)
	var unknown, claims hosts.Problems
	for _, m := range missing.Except(hosts.Down) {
		unknown.Add(m.Host, path+": "+m.Err.Error())
	}
	if unknown.Any() {
		survey.incomplete = refuse.InUse("%s", unknown.Describe("cannot determine whether %s uses %s"))
	}
	for _, one := range answers {
		host := one.Host
		answer := one.Value
		if answer.Claim != "" {
			claims.Add(host, path+" "+answer.Claim)
		}

		survey.uses = append(survey.uses, answer.Uses...)
		if answer.Activity != "" {
			survey.activity[host] = answer.Activity
		}
		if answer.Active {
			survey.activeOn = host
		}
	}
	if claims.Any() {
		survey.refusal = refuse.InUse("%s; find it with %s there, and unmount or deactivate it",
			claims.Describe("%[2]s on %[1]s"), api.Advise("lsblk"))
	}
	return survey
}

// deviceQuery returns the query about the source device of a planned disk.
func (d moveDisk) deviceQuery() api.DeviceQuery {
	return api.DeviceQuery{Device: d.Device.Identity, Guest: d.guestUUID()}
}

// checkDeviceUnused fails unless it is certain that no host has used the source device since an offline move was planned.
func (k mover) checkDeviceUnused(ctx context.Context, disk moveDisk, query api.DeviceQuery) error {
	survey := k.surveyDevice(ctx, query)
	if err := cmp.Or(survey.refusal, survey.incomplete); err != nil {
		return err
	}
	if err := checkStillUnused(disk, survey.uses); err != nil {
		return err
	}
	if survey.activeOn != "" {
		return refuse.InUse("%s came into use during the copy: guest %s is starting on %s; repeat the command",
			disk.Volume, disk.Users[0].Guest, survey.activeOn)
	}
	if err := survey.checkSameActivity(disk); err != nil {
		return err
	}
	return k.sourceFile("", disk).checkIdle(ctx, "")
}

// checkSameActivity compares the activity of the hosts with that in the plan.
func (s deviceSurvey) checkSameActivity(disk moveDisk) error {
	planned := disk.Device.Activity
	for _, host := range slices.Concat(slices.Sorted(maps.Keys(s.activity)), slices.Sorted(maps.Keys(planned))) {
		if s.activity[host] != planned[host] {
			return refuse.InUse("%s may have been modified after the command was submitted, because %s has written to it, "+
				"has run guest %s, or has gone down or come up; repeat the command", disk.Volume, host, disk.Users[0].Guest)
		}
	}
	return nil
}

// answerDeviceUses reports what this host does with a block device, which may have another name here.
func (k mover) answerDeviceUses(ctx context.Context, _ string, query api.DeviceQuery) (api.DeviceAnswer, error) {
	var answer api.DeviceAnswer
	if query.Tagged != "" {
		active, err := k.barStarts(ctx, query)
		if err != nil {
			return answer, err
		}
		answer.Active = active
	}

	stack, err := lun.Host{}.Stack(k.Host)
	if err != nil {
		return answer, err
	}
	answer.Uses, err = k.usesHere(ctx, func(dom *domain.Domain, disk domain.Disk) api.Part {
		return k.partOfDevice(ctx, stack, query, dom.UUID, disk)
	})
	if err != nil {
		return answer, err
	}

	// A device without an ID that other hosts know is found by its path.
	device := query.Device
	if namesake, found := k.deviceAt(ctx, stack, device.Path); found && namesake.Same(device) {
		device = namesake
	}
	usage, err := directio.Await(ctx, openTimeout, func(context.Context) (lun.Usage, error) { return stack.Usage(device) })
	if err != nil {
		return answer, err
	}
	answer.Claim = usage.Claim

	if lastRun := k.Local().Runs.Last(query.Guest); usage.Written > 0 || !lastRun.IsZero() {
		answer.Activity = fmt.Sprintf("%d sectors, run %s", usage.Written, lastRun.UTC().Format(time.RFC3339Nano))
	}
	return answer, nil
}

// barStarts lists the destination of a move, whose tag then refuses the guest on this host. It reports whether a start has
// got ahead of that. libvirt knows of one before its hook runs, and the status files only later.
func (k mover) barStarts(ctx context.Context, query api.DeviceQuery) (active bool, err error) {
	view.Refresh(ctx)
	_, err = k.Engine.Lookup(ctx, query.Tagged)
	lacksVG := inventory.IsGone(err) || api.KindOf(err) == api.KindOutOfScope // such a host does not define the guest
	if err != nil && !lacksVG {
		return false, err
	}

	active, err = k.Virt.Active(ctx, query.Guest)
	if kind.IsOutcomeOpen(ctx, err) {
		return false, err
	}
	if !inventory.IsGone(err) {
		tolerate.Log(ctx, "ask libvirt about a guest", err) // a libvirt that is down starts nothing
	}
	return active, nil
}

// partOfDevice returns the part that a device plays in a disk of the guest with a UUID, or "" if they have no data in common.
func (k mover) partOfDevice(ctx context.Context, stack lun.Stack, query api.DeviceQuery, uuid string, disk domain.Disk) api.Part {
	if uuid == query.Guest && disk.Drive() && k.locate(disk.Source) == query.Device.Path {
		return api.PartDisk // even if this host lacks the device
	}

	part := k.partOf(ctx, disk, func(path string) bool {
		device, found := k.deviceAt(ctx, stack, path)
		return found && device.Overlaps(query.Device)
	})
	if part != api.PartDisk {
		return part
	}
	if device, _ := k.deviceAt(ctx, stack, k.locate(disk.Source)); !device.Same(query.Device) {
		return api.PartDevice // such as a partition of it
	}
	return api.PartDisk
}

// deviceAt identifies the block device at a path. found is false for a file, and for a device that this host lacks.
func (k mover) deviceAt(ctx context.Context, stack lun.Stack, path string) (identity api.DeviceIdentity, found bool) {
	if path == "" {
		return identity, false
	}
	node, err := k.Files.DeviceAt(ctx, path)
	if err != nil || node.Device == 0 {
		return identity, false
	}
	identity, err = stack.Identify(node.Device, node.Path)
	identity.Path = path
	return identity, err == nil
}
