package vg

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/san/lun"
)

// adder implements vg.create and vg.extend. It labels the LUN with a planned UUID, and uses it only once every host has
// read that label. vg.extend asks only the hosts of the existing VG, and ends with vgextend instead of vgcreate.
type adder struct {
	san
	create bool
}

func (k adder) declare() command.Kind {
	return declareChange(k.san, k.finish, kind.Type[api.VGDeviceArgs, plan]{Plan: k.Plan, Explain: k.Explain, Judge: k.judge})
}

func (k adder) hosts(ctx context.Context, p plan) (cluster, error) {
	if k.create {
		return k.hostsOf(ctx, "")
	}
	return k.hostsOf(ctx, p.VG)
}

func (k adder) Plan(ctx context.Context, a api.VGDeviceArgs) (command.Plan, error) {
	p, err := k.planGroup(ctx, a.VG)
	if err != nil {
		return command.Plan{}, err
	}
	hosts, err := k.hosts(ctx, p)
	if err != nil {
		return command.Plan{}, err
	}
	p.LUN, err = k.probe(ctx, hosts, a.Device)
	if err != nil {
		return command.Plan{}, err
	}
	id := rand.Text() + rand.Text()
	p.PV = strings.Join([]string{id[:6], id[6:10], id[10:14], id[14:18], id[18:22], id[22:26], id[26:32]}, "-")
	hosts.warn(ctx)
	note := fmt.Sprintf("%s, %s, becomes part of %s on %s", label(p.LUN), api.FormatSize(p.LUN.Size), p.VG, hosts)
	return p.accepted(targetSpace, note), nil
}

func (k adder) planGroup(ctx context.Context, vg string) (p plan, _ error) {
	if !k.create {
		return k.planFor(ctx, vg)
	}
	if err := checkName(vg); err != nil {
		return p, err
	}
	hosts, err := k.hostsOf(ctx, "")
	if err != nil {
		return p, err
	}
	answers, err := hosts.askAll(ctx, request{Op: opList})
	for i, a := range answers {
		for _, pv := range a.PVs {
			if pv.VG == vg {
				return p, refuse.InUse("volume group %s already exists on %s; choose another name, or use %s",
					vg, hosts.live[i], api.Advise("virtlvm vg extend %s DEVICE", vg))
			}
		}
	}
	p.VG = vg
	return p, err
}

// probe verifies that a LUN is blank. Without a WWID, the other hosts can find it only by its label.
func (k adder) probe(ctx context.Context, hosts cluster, device string) (lun.Device, error) {
	d, err := k.find(ctx, device)
	if err != nil {
		return d, err
	}
	if err := k.LUNs.RequireBlank(ctx, []string{d.Path}, k.create); err != nil {
		return d, err
	}
	q := request{Op: opProbe, LUN: d}
	if d.WWID == "" {
		q = request{}
	}
	if err := hosts.others().tell(ctx, q); err != nil {
		return d, refuse.InUse("not every host can use %s: %v", label(d), err)
	}
	return d, nil
}

func (k adder) finish(ctx context.Context, r *run) error {
	p := r.Plan
	hosts, err := k.hosts(ctx, p)
	if err != nil {
		return err
	}
	failure := k.add(ctx, r.Command, p, hosts)
	isAdded, err := k.added(ctx, p)
	if err != nil {
		return err
	}
	if !isAdded {
		return k.undo(ctx, p, hosts, failure)
	}

	hosts.warn(ctx, k.join(ctx, p.VG, hosts))
	free := api.FormatSize(k.result(ctx, p.VG).Free)
	return unlessStopping(ctx, kind.Done("volume group %s includes %s on %s, and has %s free", p.VG, label(p.LUN), hosts, free))
}

// undo makes the LUN blank again, and fails the command. Even a cancelled one first waits while LVM may still add the LUN.
func (k adder) undo(ctx context.Context, p plan, hosts cluster, failure error) error {
	if kind.IsOutcomeOpen(ctx, failure) {
		return failure
	}
	cluster{}.warn(ctx, hosts.erase(ctx, p.PV))
	return unlessStopping(ctx, kind.Failed("cannot use %s for volume group %s: %v", label(p.LUN), p.VG, failure))
}

// join starts the lockspace on all hosts.
func (k adder) join(ctx context.Context, vg string, hosts cluster) error {
	if err := hosts.tell(ctx, request{Op: opJoin, VG: vg}); err != nil {
		return err
	}
	if !k.create {
		return nil
	}
	return k.awaitMembers(ctx, vg, len(hosts.live))
}

func (k adder) add(ctx context.Context, c command.Command, p plan, hosts cluster) error {
	if err := cancelled(c); err != nil {
		return err
	}
	pv, err := k.SharedVGs().FindPV(ctx, p.PV)
	if errors.Is(err, sharedvg.ErrNoPV) {
		pv.Name, err = k.writeLabel(ctx, p, hosts)
	}
	if err != nil || pv.VG != "" {
		return err
	}
	if err := hosts.others().tell(ctx, request{Op: opAdmit, PV: p.PV, LUN: p.LUN}); err != nil {
		return err
	}
	if k.create {
		return k.SharedVGs().ChangeStorage(ctx, "vgcreate", "--shared", "--setautoactivation", "n", "--addtag", model.TagAllHosts, p.VG, pv.Name)
	}
	// vgextend would mark a LUN that this host misses as missing for all hosts, and the runner cannot guard it.
	if err := k.SharedVGs().CheckAllLUNs(ctx, p.VG); err != nil {
		return err
	}
	return k.SharedVGs().ChangeStorage(ctx, "vgextend", p.VG, pv.Name)
}

// writeLabel also adds the LUN to this host's devices file. Without --yes, LVM itself refuses a signature too.
func (k adder) writeLabel(ctx context.Context, p plan, hosts cluster) (path string, _ error) {
	d, err := k.probe(ctx, hosts, cmp.Or(p.LUN.WWID, p.LUN.Path))
	if err != nil {
		return "", err
	}
	if err := sameSize(d, p.LUN); err != nil {
		return "", err
	}
	return d.Path, k.SharedVGs().ChangeStorage(ctx, "pvcreate", "--uuid", p.PV, "--norestorefile", lun.MetadataOption, d.Path)
}

func (k adder) added(ctx context.Context, p plan) (bool, error) {
	pv, err := k.SharedVGs().FindPV(ctx, p.PV)
	if errors.Is(err, sharedvg.ErrNoPV) {
		return false, nil
	}
	return pv.VG == p.VG, err
}

// awaitMembers waits for the lease renewal at which sanlock notices the other hosts.
func (s san) awaitMembers(ctx context.Context, vg string, n int) error {
	return sharedvg.Retry(ctx, 90, func() error {
		joined, err := s.hostsOf(view.New(ctx), vg)
		if err != nil {
			return err
		}
		if len(joined.live) < n {
			return api.Errorf(api.KindInternal, "so far, the lockspace lists only %s; see %s", joined, api.Advise("virtlvm host list"))
		}
		return nil
	}, "")
}

func (k adder) judge(ctx context.Context, r *run) error {
	judged := judgeBy(k.added)(ctx, r)
	if kind.OutcomeOf(judged) == command.NotDone {
		r.Note("if %s lists the LUN without a volume group, run %s on it first", api.Advise("pvs"), api.Advise("pvremove"))
	}
	return judged
}
