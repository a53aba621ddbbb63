package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

// A host that is down cannot be asked about its unregistered guests. Three things show that one of them may need a volume: the
// definitions that the host last reported, an owner that nobody else knows, and a lock that the host held last.

// ReportedGuest is a definition that another host has reported. It is sent between hosts, and stored.
type ReportedGuest struct {
	Name    string   `json:"name"`
	UUID    string   `json:"uuid"`
	Volumes []string `json:"volumes,omitempty"` // "vg/lv"
	// Disks are those that only this guest writes. Release 0.6.0 neither sends nor stores them.
	Disks []ReportedDisk `json:"disks,omitempty"`
}

// ReportedDisk is a disk of a ReportedGuest.
type ReportedDisk struct {
	Target string `json:"target"`
	Top    string `json:"top"` // "vg/lv", or a path
	Format string `json:"format"`
}

// doomed is a volume whose data is to be destroyed.
type doomed struct {
	model.Volume
	all []model.Volume // of the managed VGs
	// users are the UUIDs of the guests that the caller knows to have the volume.
	users []string
	// isExplained is set if one of them accounts for the volume's last lock.
	isExplained bool
}

// neededOnDownHost objects if a guest that only a host which is down defines may need a volume.
func (ins *Inspector) neededOnDownHost(ctx context.Context, v doomed) (objection, error) {
	_, incomplete := v.HasTagOf(model.TagIncomplete)
	_, record := v.HasTagOf(model.TagRecord)
	unusable := incomplete || record || v.HasTag(model.TagSuperseded) || v.HasTag(model.TagScratch)
	if unusable || !ins.Commands.Locks.For(v.VG).Capabilities().Lockd {
		return objection{}, nil
	}
	down, err := ins.downHosts(ctx, v.VG)
	if err != nil || len(down) == 0 {
		return objection{}, err
	}
	slices.Sort(down)

	for _, host := range down {
		if use := ins.reportedBy(host, v); use != "" {
			return objection{property: use, advice: awaitOrRemove(host)}, nil
		}
	}
	why, err := ins.ofUnknownOwner(ctx, v, down[0])
	if err != nil || why.property != "" || v.isExplained {
		return why, err
	}
	return ins.lastLockedBy(ctx, v.Volume, down)
}

func awaitOrRemove(host string) api.Text {
	return api.Textf("wait for that host, or remove it with %s", api.Advise("virtlvm host remove %s", host))
}

// reportedBy completes the sentence "VOLUME ..." if it is in a definition that a host has reported, and that still counts.
func (ins *Inspector) reportedBy(host string, v doomed) string {
	if ins.Reported == nil {
		return ""
	}
	guests, err := ins.Reported(host)
	if err != nil {
		return fmt.Sprintf("may be used by a guest on %s, which is down (%v)", host, err)
	}
	for _, guest := range guests {
		if slices.Contains(guest.Volumes, v.Name()) && !v.isAccountedFor(guest.UUID, host) {
			return fmt.Sprintf("is used by guest %s on %s, which is down", guest.Name, host)
		}
	}
	return ""
}

// isAccountedFor reports whether a host's definition of a guest adds nothing: the caller knows of that use, the guest's record
// has its definition, or the guest has been deleted.
func (v doomed) isAccountedFor(uuid, host string) bool {
	return slices.Contains(v.users, uuid) || slices.ContainsFunc(v.all, func(record model.Volume) bool {
		return record.HasTag(model.TagRecord+uuid) && (record.HasTag(model.TagRegistered) || record.HasTag(model.TagDeleted+host))
	})
}

// ofUnknownOwner objects if a volume belongs to a guest that no record and no live host knows.
func (ins *Inspector) ofUnknownOwner(ctx context.Context, v doomed, downHost string) (objection, error) {
	owner := model.DisksOf(v.all).Of(v.Volume).Owner
	if owner == "" || owner == model.DiskIndependent || v.isAccountedFor(owner, downHost) {
		return objection{}, nil
	}
	isDefined, err := ins.isDefinedOnLiveHost(ctx, owner, v.VG)
	if err != nil || isDefined {
		return objection{}, err
	}
	return objection{
		property: fmt.Sprintf("belongs to guest %s, which may be defined on a host that is down (%s)", owner, downHost),
		advice: api.Textf("%s; if you know that the guest is gone, first run %s",
			awaitOrRemove(downHost), api.Advise("virtlvm volume assign %s --independent", v.Name())),
	}, nil
}

func (ins *Inspector) isDefinedOnLiveHost(ctx context.Context, uuid, vg string) (bool, error) {
	defined, err := ins.Definitions()
	if err != nil {
		return false, api.Errorf(api.KindUnknown, "cannot read the guest definitions on %s: %v", ins.Host, err)
	}
	if slices.ContainsFunc(defined, func(d *domain.Domain) bool { return d.UUID == uuid }) {
		return true, nil
	}

	others, err := ins.Cluster.HostsWith(ctx, vg)
	if err != nil {
		return false, err
	}
	group := hosts.Group{Names: others}
	answers, missing := hosts.Ask(ctx, group, ins.Remote.Branching("asks"), api.CallGuest, nil, api.GuestQuery{UUID: uuid})
	if slices.ContainsFunc(answers.Values(), func(there api.GuestAnswer) bool { return there.Defined }) {
		return true, nil
	}
	if len(missing) > 0 {
		return false, api.Errorf(api.KindUnknown, "cannot determine whether %s defines guest %s: %v", missing[0].Host, uuid, missing[0].Err)
	}
	return false, nil
}

// lastLockedBy objects if one of the hosts that are down was the last to lock a volume.
func (ins *Inspector) lastLockedBy(ctx context.Context, v model.Volume, down []string) (objection, error) {
	history, hasHistory := ins.Commands.Locks.For(v.VG).(locking.OwnerHistory)
	if !hasHistory {
		return objection{}, nil
	}
	host, _, err := history.LastOwner(ctx, v)
	if err != nil || !slices.Contains(down, host) {
		return objection{}, err
	}
	return objection{
		property: fmt.Sprintf("was last used on %s, which is down and may have an unregistered guest that needs it", host),
		advice: api.Textf("%s; if you know that the volume is unused, first run %s and %s",
			awaitOrRemove(host), api.Advise("virtlvm volume activate %s", v.Name()), api.Advise("virtlvm volume deactivate %s", v.Name())),
	}, nil
}

// downHosts lists the hosts of a VG that are alive in no lockspace, unless they were removed. The VG may be new since the last pass.
func (ins *Inspector) downHosts(ctx context.Context, vg string) (down []string, _ error) {
	live, err := ins.Cluster.HostsWith(ctx, vg)
	if err != nil {
		return nil, err
	}
	members, err := ins.Cluster.Locks.Hosts(ctx, vg)
	for _, h := range members {
		absent := h.State == model.HostDead && h.Name != ins.Host && !slices.Contains(live, h.Name)
		if absent && h.Name != "" && !ins.Cluster.Scope.Retired(vg, h) {
			down = append(down, h.Name)
		}
	}
	return down, err
}

// checkDispensable refuses to destroy the data of a volume that a host may need when it returns, or whose successor cannot be read.
func (ins *Inspector) checkDispensable(ctx context.Context, v storage.Volume, all []model.Volume) error {
	if l, leaving := v.Leaving(); leaving {
		return api.Errorf(api.KindInUse, "%s may be the only complete copy of a disk that command %s was moving to %s; "+
			"start its guest with %s or, to give it up, run %s",
			v.Name(), l.Command, l.To, api.Advise("virtlvm guest start GUEST"), api.Advise("lvchange --deltag %s %s", l.Tag(), v.Name()))
	}
	if why := ins.lastReadableCopy(ctx, v.Volume, lazyDisks(all)); why.property != "" {
		return why.refusal(api.KindInUse, v.Volume)
	}

	candidate := doomed{Volume: v.Volume, all: all}
	for _, use := range slices.Concat(v.Uses, v.Records().Registered) {
		if use.Part == api.PartDisk {
			candidate.users = append(candidate.users, use.UUID)
			candidate.isExplained = true
		}
	}
	why, err := ins.neededOnDownHost(ctx, candidate)
	if err != nil || why.property == "" {
		return err
	}
	return why.refusal(api.KindInUse, v.Volume)
}
