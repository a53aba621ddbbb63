package vg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lun"
)

var callStorage = api.PeerCall[request, answer]{Path: "/v1/peer/storage"}

// request is an operation on VGs or LUNs. Every operation can be repeated.
type request struct {
	Op  string     `json:"op,omitempty"`
	VG  string     `json:"vg,omitempty"`
	PV  string     `json:"pv,omitempty"` // UUID
	LUN lun.Device `json:"lun,omitzero"` // as the sender sees it
}

const (
	opList    = "list"    // answer with all physical volumes
	opProbe   = "probe"   // verify that LUN is visible and blank
	opAdmit   = "admit"   // verify that LVM finds PV on LUN
	opDismiss = "dismiss" // forget PV
	opResize  = "resize"  // reread the sizes of the physical volumes of VG, and answer with them
	opJoin    = "join"    // start the lockspace of VG
	opLeave   = "leave"   // stop it
	opSurvey  = "survey"  // list the VGs again
)

type answer struct {
	PVs []lun.PV `json:"pvs,omitempty"`
	// Problem is in the body because a peer takes an error of kind not_found for a missing route.
	Problem string `json:"problem,omitempty"`
}

// PeerRoute serves the commands of other hosts.
func PeerRoute(d deps.Deps) api.PeerRoute {
	return callStorage.Handle(func(ctx context.Context, _ string, q request) (answer, error) {
		return newSAN(d).ask(ctx, d.Host, q)
	})
}

func (s san) ask(ctx context.Context, host string, q request) (answer, error) {
	timeout := 10 * time.Minute // for the start of a lockspace
	if q.Op == opList || q.Op == opSurvey || q.Op == "" {
		timeout = 30 * time.Second
	}
	ctx, cancel := context.WithTimeout(view.New(ctx), timeout)
	defer cancel()
	if host != s.Host {
		return callStorage.Do(ctx, s.Peers, host, q)
	}
	pvs, err := s.serve(ctx, q)
	if err != nil {
		return answer{PVs: pvs, Problem: api.OneLine(err.Error())}, nil
	}
	return answer{PVs: pvs}, nil
}

func (s san) serve(ctx context.Context, q request) ([]lun.PV, error) {
	switch q.Op {
	case "":
		return nil, nil
	case opList:
		return s.LUNs.PVs(ctx)
	case opResize:
		return s.resize(ctx, q.VG)
	case opProbe:
		return nil, s.checkBlank(ctx, q.LUN)
	case opAdmit:
		return nil, s.admit(ctx, q.PV, q.LUN)
	case opDismiss:
		return nil, s.LUNs.Dismiss(ctx, q.PV)
	case opJoin:
		return nil, s.joinLockspace(ctx, q.VG)
	case opLeave:
		return nil, s.leaveLockspace(ctx, q.VG)
	case opSurvey:
		s.Lockspaces.Survey(ctx)
		return nil, nil
	}
	return nil, fmt.Errorf("it does not support the operation %q; upgrade it", q.Op)
}

// checkBlank verifies that this host sees the LUN of another with the same size, and that it is blank.
func (s san) checkBlank(ctx context.Context, want lun.Device) error {
	d, err := s.find(ctx, want.WWID)
	if err != nil {
		return err
	}
	if err := sameSize(d, want); err != nil {
		return err
	}
	return s.LUNs.RequireBlank(ctx, []string{d.Path}, false)
}

func (s san) joinLockspace(ctx context.Context, vg string) error {
	if _, err := s.Engine.ManagedVGs(ctx, vg); err != nil {
		return err
	}
	return sharedvg.Retry(ctx, 3, func() error { return s.Lockspaces.Join(ctx, vg) }, "") // udev can be late
}

func (s san) leaveLockspace(ctx context.Context, vg string) error {
	if _, err := s.Engine.ManagedVGs(ctx, vg); err != nil {
		return err
	}
	return s.Lockspaces.Leave(ctx, vg)
}

// find returns a device with its current size.
func (s san) find(ctx context.Context, device string) (lun.Device, error) {
	d, err := s.LUNs.Find(ctx, device)
	if err != nil {
		return d, err
	}
	if err := s.LUNs.Resize(ctx, d); err != nil {
		return d, err
	}
	return s.LUNs.Find(ctx, d.Path)
}

func sameSize(d, want lun.Device) error {
	if d.Size != want.Size {
		return refuse.InUse("%s has %s there instead of %s; check the LUN on the array, and its paths",
			d.Path, api.FormatSize(d.Size), api.FormatSize(want.Size))
	}
	return nil
}

// admit makes a physical volume usable. That LVM then finds its UUID proves that the hosts mean the same LUN.
func (s san) admit(ctx context.Context, uuid string, want lun.Device) error {
	if want.WWID != "" {
		d, err := s.find(ctx, want.WWID)
		if err != nil {
			return err
		}
		if err := s.LUNs.Admit(ctx, d); err != nil {
			return err
		}
	}
	pv, err := s.SharedVGs().FindPV(ctx, uuid)
	if errors.Is(err, sharedvg.ErrNoPV) {
		return s.whyUnseen(ctx, uuid)
	}
	if err != nil {
		return err
	}
	return sameSize(pv.Device, want)
}

// whyUnseen returns the error for a physical volume that LVM does not list.
func (s san) whyUnseen(ctx context.Context, uuid string) error {
	ignored, err := s.LUNs.Ignored(ctx)
	tolerate.Log(ctx, "examine the devices that LVM ignores", err)
	for _, pv := range ignored.PVs {
		if pv.UUID == uuid {
			return lun.UnknownDriverError(pv.Driver, pv.Name)
		}
	}
	return sharedvg.ErrNoPV
}

func (s san) resize(ctx context.Context, vg string) ([]lun.PV, error) {
	pvs, err := s.pvsOf(ctx, vg)
	for i, pv := range pvs {
		if pv.Device.Path == "" {
			return nil, fmt.Errorf("%s: %w", pv.UUID, sharedvg.ErrNoPV)
		}
		pvs[i].Device, err = s.find(ctx, pv.Device.Path)
		if err != nil {
			break
		}
	}
	return pvs, err
}

// cluster is the hosts that a change concerns.
type cluster struct {
	san
	live, down []string
}

// hostsOf returns the hosts that have ever joined a VG or, for "", any VG.
func (s san) hostsOf(ctx context.Context, vg string) (cluster, error) {
	joined, unread := s.SharedVGs().HostsIncluding(ctx, vg) // first, because Membership needs its survey too
	live, down, err := s.Engine.Membership(ctx)
	c := cluster{s, []string{s.Host}, down}
	for _, host := range live {
		lease, isMember := joined[host][vg]
		isLiveMember := isMember && lease.State != model.HostDead
		switch {
		case host == s.Host:
		case vg == "" || isLiveMember:
			c.live = append(c.live, host)
		case isMember:
			c.down = append(c.down, host)
		}
	}
	if err := cmp.Or(err, unread); err != nil {
		return c, api.NewError(api.KindLocking, "the hosts of the cluster cannot be determined: "+api.OneLine(err.Error()))
	}
	return c, nil
}

// askAll sends a request to all live hosts at once. The answers are in their order, this host's first.
func (c cluster) askAll(ctx context.Context, q request) ([]answer, error) {
	defer view.Refresh(ctx)
	heard, missing := hosts.Each(ctx, hosts.Group{Names: c.live}, func(ctx context.Context, host string) (answer, error) {
		return c.ask(ctx, host, q)
	})
	var answers []answer
	var problems []string
	for _, host := range c.live {
		a, answered := heard.Of(host)
		if !answered {
			a.Problem = api.OneLine(missing.Of(host).Error())
		}
		if a.Problem != "" {
			problems = append(problems, host+": "+a.Problem)
		}
		answers = append(answers, a)
	}
	if len(problems) > 0 {
		return answers, refuse.InUse("%s", strings.Join(problems, "; "))
	}
	return answers, nil
}

func (c cluster) tell(ctx context.Context, q request) error {
	_, err := c.askAll(ctx, q)
	return err
}

func (c cluster) others() cluster { return cluster{san: c.san, live: c.live[1:]} }

func (c cluster) String() string { return strings.Join(slices.Sorted(slices.Values(c.live)), ", ") }

// warn reports the hosts that are down, and those that could not follow a change.
func (c cluster) warn(ctx context.Context, errs ...error) {
	for _, host := range c.down {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s is down; when it returns, it catches up or reports a problem in %s",
			host, api.Advise("virtlvm status"))
	}
	if err := errors.Join(errs...); err != nil {
		api.Warn(ctx, api.WarnNotUpdated, "", "%v", err)
	}
}

// erase removes the label of a physical volume that is in no VG, so that its LUN is blank again.
func (c cluster) erase(ctx context.Context, uuid string) error {
	pv, err := c.SharedVGs().FindPV(ctx, uuid)
	if err == nil && pv.VG != "" {
		return refuse.InUse("%s belongs to volume group %s", pv.Name, pv.VG)
	}
	if err != nil && !errors.Is(err, sharedvg.ErrNoPV) {
		return err
	}
	// A devices file finds the entry by the label, but hides a device without an entry from pvremove.
	missed := c.others().tell(ctx, request{Op: opDismiss, PV: uuid})
	err = c.LUNs.Dismiss(ctx, uuid)
	if pv.Name != "" {
		err = cmp.Or(c.SharedVGs().ChangeStorage(ctx, "pvremove", "--devices", pv.Name, pv.Name), err)
	}
	return cmp.Or(err, missed)
}

// label names a LUN in a message.
func label(d lun.Device) string {
	if d.WWID == "" {
		return d.Path
	}
	return fmt.Sprintf("%s (WWID %s)", d.Path, d.WWID)
}

// unmapAdvice names what must precede the unmapping of LUNs. LVM's scans would wait for a multipath map without paths.
func unmapAdvice(luns ...lun.Device) api.Text {
	var commands []api.Text
	for _, d := range luns {
		if d.Multipath {
			commands = append(commands, api.Textf("%s", api.Advise("multipath -w %s; multipath -f %s", d.WWID, d.WWID)))
		}
	}
	if len(commands) == 0 {
		return api.Text{}
	}
	return api.Textf(" after you have run %s on every host", command.JoinTexts(commands, " and "))
}
