package loss

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// downTimeout bounds the question to a host whose leases have expired.
const downTimeout = 10 * time.Second

// ErrNotLost means that another host has what this one lacks.
var ErrNotLost = errors.New("another host has the storage")

// query is the request of callLoss.
type query struct {
	UUID string `json:"uuid"`
	Loss Loss   `json:"loss"`
}

// evidence is what a host has against a loss.
type evidence struct {
	Sees string `json:"sees,omitempty"` // describes the first of the lost things that it has
	Runs bool   `json:"runs,omitempty"` // it may be running the guest
}

var callLoss = api.PeerCall[query, evidence]{Path: "/v1/peer/storage/loss"}

// PeerRoute tells other hosts whether this one has what they lack.
func PeerRoute(d deps.Deps) api.PeerRoute {
	return callLoss.Handle(func(ctx context.Context, _ string, q query) (evidence, error) {
		guests, err := d.Guests.Observe()
		if err != nil {
			return evidence{}, err
		}
		sees, err := q.Loss.seenHere(ctx, d, q.UUID)
		return evidence{Sees: sees, Runs: guests.Liveness(q.UUID, "") != running.Gone}, err
	})
}

// seenHere returns evidence.Sees.
func (l Loss) seenHere(ctx context.Context, d deps.Deps, uuid string) (string, error) {
	groups, err := d.Engine.Groups(ctx)
	if err != nil {
		return "", err
	}
	for _, g := range groups {
		if g.MissingPVs == 0 && slices.Contains(l.VGs, g.Name) {
			return "all LUNs of volume group " + g.Name, nil
		}
	}
	for _, name := range l.Volumes {
		v, err := d.Engine.Lookup(ctx, name)
		if tolerate.Failed(err) {
			return "", err
		}
		if err == nil && !onMissingLUN(v) {
			return name, nil
		}
	}
	if !l.Record {
		return "", nil
	}
	if rec, err := d.Records().Read(ctx, uuid, ""); err == nil && !l.Strands(rec.Volume.Name()) {
		return rec.Volume.Name(), nil
	}
	return "", nil
}

// askHosts verifies that every other host lacks the same. A host whose leases have expired is asked too, because those are
// only the leases in the remaining VGs.
func (l Loss) askHosts(ctx context.Context, d deps.Deps, uuid string) error {
	if len(l.VGs) == 0 && !l.Record { // the metadata of an intact VG is the same on all hosts
		return nil
	}
	live, down, err := d.Engine.Membership(ctx)
	if err != nil {
		return refuse.Undetermined("cannot determine whether another host has %s: %v; %s", l, err, Manual)
	}
	var lastRun string
	if entry, _ := d.Registry.Lookup(uuid); entry.Guest != nil && entry.Guest.Run.Open && l.Record {
		lastRun = entry.Guest.Run.Host.Name
	}
	names := slices.DeleteFunc(api.SortedSet(slices.Concat(live, down, []string{lastRun})), func(host string) bool {
		return host == "" || host == d.Host || d.Engine.Removed(host)
	})

	objections := hosts.Tell(ctx, hosts.Group{Names: names}, func(ctx context.Context, host string) error {
		if slices.Contains(live, host) {
			return l.ask(ctx, d, host, uuid)
		}
		return l.askDown(ctx, d, host, uuid, host == lastRun || l.mayRunUnseen(ctx, d, host, uuid))
	})
	var unknown error
	for _, objection := range objections {
		if api.KindOf(objection.Err) != api.KindUnknown {
			return objection.Err
		}
		unknown = objection.Err
	}
	return unknown
}

// mayRunUnseen reports whether a host has defined a guest with lost volumes, whose runs no record shows.
func (l Loss) mayRunUnseen(ctx context.Context, d deps.Deps, host, uuid string) bool {
	if entry, _ := d.Registry.Lookup(uuid); entry.Guest != nil || len(l.Volumes) == 0 {
		return false
	}
	profiles := profile.In(d.Dirs.State)
	wasRegistered := d.Registry.Registered(uuid) || d.Registry.LostRegistration(ctx, uuid).Registered
	if _, hasProfile := profiles.Profile(host); hasProfile && wasRegistered { // every host defines it, and no profile lists it
		return true
	}
	guests, err := profiles.Guests(host)
	tolerate.Log(ctx, "read the definitions of a host", err) // it may then have any guest
	return err != nil || slices.ContainsFunc(guests, func(g volume.ReportedGuest) bool { return g.UUID == uuid })
}

// ask returns the objection of a host. The error is of kind unknown if it does not answer.
func (l Loss) ask(ctx context.Context, d deps.Deps, host, uuid string) error {
	answer, err := callLoss.Do(ctx, d.Peers, host, query{UUID: uuid, Loss: l})
	if err != nil {
		return refuse.Undetermined("cannot determine whether %s still has %s: %v; see %s", host, l, err, api.Advise("virtlvm host list"))
	}
	if answer.Sees != "" {
		text := fmt.Sprintf("the storage is not lost: unlike %s, %s sees %s; restore the paths of %[1]s, or specify --host %[2]s",
			d.Host, host, answer.Sees)
		return api.WrapError(api.KindInUse, text, ErrNotLost)
	}
	if answer.Runs {
		return refuse.InUse("the guest is still running on %s; stop it first", host)
	}
	return nil
}

// askDown accepts the silence of a host without leases, unless the guest may be running there.
func (l Loss) askDown(ctx context.Context, d deps.Deps, host, uuid string, ranGuest bool) error {
	limited, cancel := context.WithTimeout(ctx, downTimeout)
	defer cancel()
	err := l.ask(limited, d, host, uuid)
	if api.KindOf(err) != api.KindUnknown {
		return err
	}
	if ranGuest && len(l.VGs) > 0 {
		return refuse.InUse("the guest may still be running on %s, which does not answer and may have %s; "+
			"start that host, or power it off and run %s", host, l, api.Advise("virtlvm host remove %s", host))
	}
	api.Warn(ctx, api.WarnNotChecked, host, "%s is down, so it was not asked whether it still has the storage", host)
	return nil
}

// Recheck fails if a VG has returned since the assessment. A host that has fallen silent since then does not count.
func (l Loss) Recheck(ctx context.Context, d deps.Deps, uuid string) error {
	if len(l.VGs) == 0 {
		return nil
	}
	l.Record = false // the caller may have renewed it
	view.Refresh(ctx)
	sees, err := l.seenHere(ctx, d, uuid)
	if err != nil {
		return fmt.Errorf("cannot determine whether the storage is still lost: %w", err)
	}
	if sees != "" {
		return refuse.InUse("%s sees %s again; check the guest before you repeat the command", d.Host, sees)
	}
	if err := l.askHosts(ctx, d, uuid); api.KindOf(err) != api.KindUnknown {
		return err
	}
	return ctx.Err()
}
