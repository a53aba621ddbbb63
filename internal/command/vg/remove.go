package vg

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/san/lun"
)

// remover implements vg.remove.
type remover struct{ san }

func (k remover) declare() command.Kind {
	return declareChange(k.san, k.finish, kind.Type[api.VGArgs, plan]{Plan: k.Plan, Explain: k.Explain, Judge: judgeBy(k.gone)})
}

func (k remover) Plan(ctx context.Context, a api.VGArgs) (command.Plan, error) {
	p, err := k.planFor(ctx, a.VG)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkEmpty(ctx, p.VG); err != nil {
		return command.Plan{}, err
	}
	hosts, err := k.hostsOf(ctx, p.VG)
	pvs, unread := k.pvsOf(ctx, p.VG)
	global, unknown := k.LUNs.GlobalLock(ctx)
	if err := cmp.Or(err, unread, unknown); err != nil {
		return command.Plan{}, err
	}
	successor, err := k.successor(ctx, p.VG)
	if err != nil {
		return command.Plan{}, err
	}
	hosts.warn(ctx)
	notes := []string{fmt.Sprintf("%s is removed on %s", p.VG, hosts)}
	for _, pv := range pvs {
		p.Devices = append(p.Devices, pv.Device)
		p.LUN = pv.Device
		p.PVs = append(p.PVs, pv.UUID)
		notes = append(notes, label(pv.Device)+" loses its label, but its data is not erased")
	}
	p.Hosts = hosts.live
	if global == p.VG {
		p.Heir = successor
		notes = append(notes, "the global lock moves to "+p.Heir)
	}
	return p.accepted(targetVolumes, notes...), nil
}

func (k remover) checkEmpty(ctx context.Context, vg string) error {
	g, err := k.group(ctx, vg)
	if g.Volumes == 0 {
		return err
	}
	all, unread := k.Engine.Inventory(ctx, vg)
	tolerate.Log(ctx, "list the volumes", unread) // only examples
	return refuse.InUse("volume group %s still has volumes (%d, such as %s); delete them, or move them with %s",
		vg, g.Volumes, strings.Join(model.Names(all[:min(len(all), 3)]), ", "), api.Advise("virtlvm vg evacuate %s --to-vg VG", vg))
}

// successor returns a VG that all hosts of another have joined. They find each other in its lockspace.
func (k remover) successor(ctx context.Context, vg string) (string, error) {
	others, err := k.Engine.ManagedVGs(ctx, "")
	old, failure := k.group(ctx, vg)
	if failure != nil {
		return "", failure
	}
	for _, name := range others {
		g, unread := k.group(ctx, name)
		if unread != nil {
			return "", unread
		}
		isSuitable := name != vg && g.LockType == old.LockType && !slices.Contains(g.Tags, model.TagEvacuating)
		if !isSuitable {
			continue
		}
		err = k.SharedVGs().CheckAllFollow(ctx, vg, name)
		if err == nil {
			return name, nil
		}
	}
	return "", cmp.Or(err, refuse.InUse("%s is the last shared volume group that is not being evacuated, and the cluster needs one; "+
		"first run %s", vg, api.Advise("virtlvm vg create NAME DEVICE")))
}

func (k remover) finish(ctx context.Context, r *run) error {
	p := r.Plan
	hosts, unlisted := k.hostsOf(ctx, "")
	isGone, err := k.gone(ctx, p)
	if err != nil {
		return err
	}
	if unlisted != nil && !isGone {
		return unlisted
	}
	hosts.live = slices.DeleteFunc(slices.Clone(p.Hosts), func(h string) bool { return slices.Contains(hosts.down, h) })
	if !isGone {
		if err := k.remove(ctx, r.Command, p, hosts); err != nil {
			return k.rejoin(ctx, p.VG, hosts, err)
		}
	}

	missed := []error{hosts.tell(ctx, request{Op: opSurvey})}
	for _, uuid := range p.PVs {
		missed = append(missed, hosts.erase(ctx, uuid))
	}
	hosts.warn(ctx, missed...)
	if p.Heir != "" {
		r.Note("the global lock is in %s", p.Heir)
	}
	done := kind.DoneWith(
		api.Textf("removed volume group %s on %s", p.VG, hosts),
		api.Textf("its LUNs can be unmapped on the array%s", unmapAdvice(p.Devices...)))
	return unlessStopping(ctx, done)
}

// rejoin starts the lockspace again and fails the command, unless LVM may still remove the VG.
func (k remover) rejoin(ctx context.Context, vg string, hosts cluster, failure error) error {
	if kind.IsOutcomeOpen(ctx, failure) {
		return failure
	}
	hosts.warn(ctx, hosts.tell(ctx, request{Op: opJoin, VG: vg}))
	return failed(ctx, "remove", vg, failure)
}

func (k remover) remove(ctx context.Context, c command.Command, p plan, hosts cluster) error {
	global, err := k.LUNs.GlobalLock(ctx)
	if err != nil {
		return err
	}
	if global == "" { // an interrupted move comes before anything that can fail
		if err := k.moveGlobalLock(ctx, p); err != nil {
			return err
		}
	}
	if err := cancelled(c); err != nil {
		return err
	}
	if err := k.checkEmpty(ctx, p.VG); err != nil {
		return err
	}
	// A host that has left looks for the global lock again when it next needs it.
	if err := k.Lockspaces.Join(ctx, p.VG); err != nil {
		return err
	}
	if err := hosts.others().tell(ctx, request{Op: opLeave, VG: p.VG}); err != nil {
		return err
	}
	if err := k.moveGlobalLock(ctx, p); err != nil {
		return err
	}
	// sanlock notices their absence at its next renewal. Without --yes, vgremove also refuses a VG with volumes.
	return sharedvg.Retry(ctx, 90, func() error { return k.vgremove(view.New(ctx), p.VG) }, notStopped)
}

// notStopped is part of LVM's refusal to remove a VG that other hosts use.
const notStopped = "not stopped on other hosts"

// vgremove omits the VG lock where lvmlockd would hang with it, and only if no other host can take it (decision 80).
func (k remover) vgremove(ctx context.Context, vg string) error {
	g, unread := k.group(ctx, vg)
	version, err := k.LUNs.LVMVersion(ctx)
	if err := cmp.Or(unread, err); err != nil {
		return err
	}
	wouldHang := g.LockType == model.LockSanlock && (version == "2.03.31" || version == "2.03.32")
	if !wouldHang {
		return k.SharedVGs().ChangeStorage(ctx, "vgremove", vg)
	}
	hosts, err := k.Engine.Hosts(ctx)
	if _, listed := hosts[k.Host][vg]; !listed {
		cluster{}.warn(ctx, err)
		return refuse.InUse("the hosts in its lockspace cannot be determined; see %s", api.Advise("virtlvm host list"))
	}
	var commands []api.Text
	for name, joined := range hosts {
		lease, isMember := joined[vg]
		if isMember && name != k.Host && lease.State != model.HostDead {
			commands = append(commands, api.Textf("%s", api.AdviseOn(name, "vgchange --lockstop %s", vg)))
		}
	}
	if len(commands) > 0 {
		slices.SortFunc(commands, func(a, b api.Text) int { return strings.Compare(a.Message, b.Message) })
		return refuse.InUse("its lockspace is %s; run %s", notStopped, command.JoinTexts(commands, " and "))
	}
	return k.SharedVGs().ChangeStorage(ctx, "vgremove", "--lockopt", "skipvg", vg)
}

// moveGlobalLock follows lvmlockd(8). lvmlockctl fails while an LVM command of this host has the lock.
func (k remover) moveGlobalLock(ctx context.Context, p plan) error {
	return sharedvg.Retry(ctx, 30, func() error {
		global, err := k.LUNs.GlobalLock(ctx)
		if err != nil {
			return err
		}
		isElsewhere := global != "" && global != p.VG
		if p.Heir == "" || isElsewhere {
			return nil
		}

		failure := k.switchGlobalLock(ctx, global, p.Heir)
		global, err = k.LUNs.GlobalLock(ctx)
		tolerate.Log(ctx, "find the global lock", err)
		if global != p.Heir {
			cluster{}.warn(ctx, failure)
			return api.Errorf(api.KindInternal, "the global lock has not moved to %s; see %s", p.Heir, api.Advise("virtlvm check"))
		}
		return nil
	}, "")
}

// switchGlobalLock disables the global lock in one VG, unless that is "", and enables it in another.
func (k remover) switchGlobalLock(ctx context.Context, from, to string) error {
	if from != "" {
		if err := k.SharedVGs().ChangeStorage(ctx, "lvmlockctl", "--gl-disable", from); err != nil {
			return err
		}
	}
	return k.SharedVGs().ChangeStorage(ctx, "lvmlockctl", "--gl-enable", to)
}

// gone reports whether the VG was removed. It is not enough that it is invisible.
func (k remover) gone(ctx context.Context, p plan) (bool, error) {
	pvs, err := k.LUNs.PVs(ctx)
	if err != nil || slices.ContainsFunc(pvs, func(pv lun.PV) bool { return pv.VG == p.VG && slices.Contains(p.PVs, pv.UUID) }) {
		return false, err
	}
	if _, err := k.LUNs.Find(ctx, cmp.Or(p.LUN.WWID, p.LUN.Path)); err != nil {
		return false, refuse.Undetermined("this host does not see the LUNs of %s: %v", p.VG, err)
	}
	return true, nil
}
