package holders

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
)

// stepTimeout limits one step of a transfer on one host. A step is one LVM command, which may wait for a sanlock
// lease.
const stepTimeout = 90 * time.Second

// parallel limits concurrent transfers. Each host serializes the operations on a VG anyway.
const parallel = 8

// Transfer moves the locks of volumes to a host. The current holders release each volume and the destination retains
// it exclusively; if that fails, they reacquire it. Transfer refuses a volume that is used by a guest, open or not
// activated by virtlvm, and never forces the lock of a dead host. It is idempotent. Each volume has its own result,
// and the error applies to the whole request.
//
// Transfers of one volume are serialized on this host. LVM serializes those of different hosts, and the later one sees
// the new holder.
func (l *Locks) Transfer(ctx context.Context, req api.TransferRequest, by string) (api.TransferResult, error) {
	result := api.TransferResult{To: req.To, Volumes: []api.Transfer{}}
	if err := api.CheckHostName(req.To); err != nil {
		return result, api.Errorf(api.KindBadRequest, "%v", err)
	}
	vols, err := l.wanted(ctx, req)
	if err != nil {
		return result, err
	}
	if req.To != l.Host {
		hosts, unread := l.Leases.Hosts(ctx, vols[0].VG)
		tolerate.Log(ctx, "read the hosts of a lockspace", unread) // checkTarget reports a failure for each volume
		req.To = canonicalName(hosts, req.To)
		result.To = req.To
	}
	argv := []string{"virtlvm", "lock", "transfer"}
	if req.Guest != "" {
		argv = append(argv, "--guest", req.Guest)
	} else {
		argv = append(argv, req.Volumes...)
	}
	argv = append(argv, "--to-host", req.To)
	command, err := l.Journal.Record(ctx, by, "lock transfer", argv, vols, func(ctx context.Context) (string, error) {
		result.Volumes = l.moveAll(ctx, vols, req)
		return outcome(result)
	})
	result.Command = command.ID
	if len(result.Volumes) == 0 {
		return result, err // no transfer has started
	}
	return result, nil
}

// wanted finds the volumes of a request.
func (l *Locks) wanted(ctx context.Context, req api.TransferRequest) ([]model.Volume, error) {
	switch {
	case req.Guest != "" && len(req.Volumes) > 0:
		return nil, api.Errorf(api.KindBadRequest, "specify either volumes or a guest, not both")
	case req.Guest != "":
		return l.ofGuest(ctx, req.Guest)
	case len(req.Volumes) == 0:
		return nil, api.Errorf(api.KindBadRequest, "specify the volumes to transfer, or a guest")
	}
	var vols []model.Volume
	for _, name := range req.Volumes {
		v, err := l.Catalog.Lookup(ctx, name)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(vols, func(o model.Volume) bool { return o.ID == v.ID }) {
			vols = append(vols, v)
		}
	}
	return vols, nil
}

// ofGuest finds the volumes that any host holds for a guest.
func (l *Locks) ofGuest(ctx context.Context, guest string) ([]model.Volume, error) {
	vgs, err := l.Catalog.ManagedVGs(ctx, "")
	if err != nil {
		return nil, err
	}
	var found []model.Volume
	for _, vg := range vgs {
		if l.Scope.Members(vg) != nil {
			continue // claims cannot be retained
		}
		r := l.newRound(vg)
		r.readHosts(ctx)
		r.self(ctx)
		r.askAll(ctx)
		if !r.complete() {
			return nil, api.Errorf(api.KindUnknown, "cannot find all volumes held for guest %s in %s: not every host responded%s; specify the volumes instead", guest, vg, unreachableNote(r.silent()))
		}
		held := map[string]bool{} // LV UUIDs
		for _, answer := range r.replies {
			for uuid, local := range answer.locks {
				held[uuid] = held[uuid] || slices.Contains(local.Guests, guest)
			}
		}
		vols, err := l.Catalog.Inventory(ctx, vg)
		if err != nil {
			return nil, err
		}
		for _, v := range vols {
			if held[v.ID.LV] {
				found = append(found, v)
			}
		}
	}
	if len(found) == 0 {
		return nil, api.Errorf(api.KindNotFound, "no host holds a volume for guest %s; specify the volumes instead", guest)
	}
	return found, nil
}

func (l *Locks) moveAll(ctx context.Context, vols []model.Volume, req api.TransferRequest) []api.Transfer {
	results := make([]api.Transfer, len(vols))
	var all errgroup.Group
	all.SetLimit(parallel)
	for i, v := range vols {
		all.Go(func() error {
			t, err := l.move(ctx, v, req)
			t.Volume = v.Name()
			if err != nil {
				t.Error = api.Errorf(api.KindOf(err), "%v", err)
			}
			l.Log.Info("transfer", "volume", t.Volume, "from", t.From, "to", req.To, "moved", t.Moved, "err", err)
			results[i] = t
			return nil
		})
	}
	_ = all.Wait() //nolint:errcheck // errors are part of the results
	return results
}

// outcome summarizes a transfer for the journal.
func outcome(r api.TransferResult) (string, error) {
	var done []string
	var failed error
	for _, t := range r.Volumes {
		switch {
		case t.Error != nil:
			failed = errors.Join(failed, t.Error)
		case t.Moved && t.From != "":
			done = append(done, fmt.Sprintf("%s from %s to %s", t.Volume, t.From, r.To))
		case t.Moved:
			done = append(done, fmt.Sprintf("%s to %s", t.Volume, r.To))
		default:
			done = append(done, fmt.Sprintf("%s is already on %s", t.Volume, r.To))
		}
	}
	return strings.Join(done, ", "), failed
}

// enter waits until no other transfer of the volume is running.
func (l *Locks) enter(ctx context.Context, v model.Volume) (leave func(), err error) {
	l.mu.Lock()
	turn := l.turns[v.ID]
	if turn == nil {
		turn = make(chan struct{}, 1)
		l.turns[v.ID] = turn
	}
	l.mu.Unlock()
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, api.Errorf(api.KindUnknown, "timed out waiting for another transfer of %s; nothing was changed", v.Name())
	}
}

// move transfers one volume.
func (l *Locks) move(ctx context.Context, v model.Volume, req api.TransferRequest) (t api.Transfer, err error) {
	leave, err := l.enter(ctx, v)
	if err != nil {
		return t, err
	}
	defer leave()
	if err := transferable(v); err != nil {
		return t, err
	}
	if err := l.checkTarget(ctx, v, req.To); err != nil {
		return t, err
	}
	holders, err := l.reliable(ctx, v, req.Wait)
	if err != nil {
		return t, err
	}
	others := slices.DeleteFunc(slices.Clone(holders), func(h model.Holder) bool { return h.Host == req.To })
	t.From = labels(others)
	if len(others) == 0 && len(holders) == 1 && holders[0].Mode == model.ModeEX {
		return t, nil // already on the destination
	}
	if err := l.ready(ctx, v, req.To); err != nil {
		return t, err
	}
	// Run to completion from here, even if the caller disconnects.
	ctx = context.WithoutCancel(ctx)
	given, err := l.releaseAll(ctx, v, others)
	if err == nil {
		err = l.take(ctx, v, req.To, api.RetainRequest{Guest: lastGuest(given)})
	}
	if err != nil {
		return t, l.rollBack(ctx, v, given, err)
	}
	l.record(ctx, v, req.To)
	t.Moved = true
	return t, nil
}

// transferable refuses volumes whose lock cannot be moved independently.
func transferable(v model.Volume) error {
	switch {
	case v.LockType == "none":
		return api.Errorf(api.KindUnsupported, "%s is in a volume group without lvmlockd, and claims cannot be transferred; "+
			"migrate the guest, or run %s on one host and %s on the other",
			v.Name(), api.Advise("virtlvm volume deactivate %s", v.Name()), api.Advise("virtlvm volume activate %s", v.Name()))
	case v.LockLV != v.ID.LV || !v.HasLock():
		return api.Errorf(api.KindUnsupported, "%s has no lock of its own (type %s) and is protected by the lock of its pool or origin", v.Name(), v.SegType)
	case v.HasTag(model.TagShared):
		return api.Errorf(api.KindUnsupported, "%s is tagged %s and cannot be locked exclusively; run %s on the destination host",
			v.Name(), model.TagShared, api.Advise("virtlvm volume activate %s --shared", v.Name()))
	}
	return nil
}

// checkTarget verifies, before any change, that sanlock considers the destination alive.
func (l *Locks) checkTarget(ctx context.Context, v model.Volume, to string) error {
	hosts, err := l.Leases.Hosts(ctx, v.VG)
	if err != nil {
		return err
	}
	_, err = up(v.VG, hosts, to)
	return err
}

// ready verifies, before any change, that the destination responds, has the expected identity and has started the
// lockspace.
func (l *Locks) ready(ctx context.Context, v model.Volume, to string) error {
	r := l.newRound(v.VG)
	answer := r.self(ctx)
	if to != l.Host {
		r.ask(ctx, []string{to})
		answer = r.replies[to]
	}
	switch {
	case answer.err != nil:
		return api.Errorf(api.KindOf(answer.err), "%s was not transferred: %v", v.Name(), answer.err)
	case !answer.Started:
		return api.Errorf(api.KindLocking, "%s was not transferred: the lockspace of %s is not started on %s; run %s",
			v.Name(), v.VG, to, api.AdviseOn(to, "vgchange --lockstart %s", v.VG))
	}
	return nil
}

// given is a lock that one host has released.
type given struct {
	host model.Holder
	api.ReleaseAnswer
}

func (l *Locks) releaseAll(ctx context.Context, v model.Volume, holders []model.Holder) (all []given, err error) {
	for _, h := range holders {
		answer, err := l.release(ctx, v, h)
		if err != nil {
			return all, err
		}
		all = append(all, given{h, answer})
	}
	return all, nil
}

// release requests a release from a holder. If the response is lost, it checks the lease.
func (l *Locks) release(ctx context.Context, v model.Volume, h model.Holder) (answer api.ReleaseAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	req := api.ReleaseRequest{Volume: v.Name(), VGUUID: v.ID.VG, LVUUID: v.ID.LV, Transfer: true}
	switch {
	case h.Self:
		answer, err = l.Transfers.ReleaseIdle(ctx, req)
	case h.Host == "":
		return answer, api.Errorf(api.KindUnknown, "%s is held by host_id %d, which has no name and cannot be contacted; set our_host_name in /etc/sanlock/sanlock.conf on that host", v.Name(), h.HostID)
	case l.Peers == nil:
		return answer, api.Errorf(api.KindUnreachable, "%s is held by %s, which is not a peer of this host; see %s",
			v.Name(), h.Host, api.Advise("virtlvm peer authorize"))
	default:
		answer, err = api.CallRelease.Do(ctx, l.Peers, h.Host, req)
	}
	if api.KindOf(err) == api.KindUnknown && !h.Self && !l.holds(ctx, v, h.HostID) {
		return api.ReleaseAnswer{Mode: string(h.Mode), Use: api.UseRetained}, nil
	}
	return answer, err
}

// take acquires a volume on a host and verifies the lease.
func (l *Locks) take(ctx context.Context, v model.Volume, host string, req api.RetainRequest) error {
	req.Volume, req.VGUUID, req.LVUUID = v.Name(), v.ID.VG, v.ID.LV
	asked, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var err error
	switch {
	case host == l.Host:
		err = l.Transfers.Keep(asked, req)
	case l.Peers == nil:
		err = api.Errorf(api.KindUnreachable, "%s is not a peer of this host; see %s", host, api.Advise("virtlvm peer authorize"))
	default:
		err = api.CallRetain.Send(asked, l.Peers, host, req)
	}
	if err != nil && api.KindOf(err) != api.KindUnknown {
		return err
	}
	holders, readErr := l.Leases.Holders(ctx, v)
	there := slices.ContainsFunc(holders, func(h model.Holder) bool { return h.Host == host })
	switch {
	case readErr != nil:
		return err // the host has already verified the lock
	case there:
		return nil
	case err == nil:
		return api.Errorf(api.KindLocking, "%s reports that it holds %s, but the lease does not confirm it; run 'sanlock client status' on that host", host, v.Name())
	}
	return err
}

// rollBack returns a volume to its previous holders in reverse order, and appends the result to why.
func (l *Locks) rollBack(ctx context.Context, v model.Volume, all []given, why error) error {
	var text []string
	for _, g := range slices.Backward(all) {
		if g.Mode == string(model.ModeOff) {
			continue // the host held no lock
		}
		use := g.Use
		if use != api.UseOperator {
			use = api.UseRetained
		}
		if err := l.take(ctx, v, g.host.Host, api.RetainRequest{Mode: g.Mode, Use: use, Guest: g.Guest}); err != nil {
			l.Log.Error("cannot return a lock to its previous holder", "volume", v.Name(), "host", g.host.Label(), "err", err)
			text = append(text, fmt.Sprintf("%s could not reacquire the lock: %v", g.host.Label(), err))
			continue
		}
		text = append(text, g.host.Label()+" has reacquired the lock")
	}
	if len(text) == 0 {
		return why
	}
	return api.Errorf(api.KindOf(why), "%v; %s", why, strings.Join(text, "; "))
}

func lastGuest(all []given) string {
	for _, g := range all {
		if g.Guest != "" {
			return g.Guest
		}
	}
	return ""
}

func labels(holders []model.Holder) string {
	names := make([]string, len(holders))
	for i, h := range holders {
		names[i] = h.Label()
	}
	return strings.Join(names, ", ")
}
