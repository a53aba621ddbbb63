package locking

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/peer/hosts"
)

// claimTimeout bounds the query of one member, including connection setup.
const claimTimeout = 15 * time.Second

// How long, and at what interval, the winner of a tie waits for the loser to withdraw.
const (
	tieTimeout = 10 * time.Second
	tiePause   = 200 * time.Millisecond
)

// maxQueryVolumes limits the size of one query.
const maxQueryVolumes = 500

// queryAll queries all other members of a VG. An unreachable member is an error unless it is fenced.
func (cb *ClaimBackend) queryAll(ctx context.Context, vg string, lvs []string) (map[string][]api.Claim, error) {
	replies, err := cb.queryChunk(ctx, vg, lvs[:min(len(lvs), maxQueryVolumes)])
	for rest := lvs; err == nil && len(rest) > maxQueryVolumes; {
		rest = rest[maxQueryVolumes:]
		var more map[string][]api.Claim
		more, err = cb.queryChunk(ctx, vg, rest[:min(len(rest), maxQueryVolumes)])
		for host, claims := range more {
			replies[host] = append(replies[host], claims...)
		}
	}
	return replies, err
}

func (cb *ClaimBackend) queryChunk(ctx context.Context, vg string, lvs []string) (map[string][]api.Claim, error) {
	members := cb.Settings().Claims[vg]
	if !slices.Contains(members, cb.Host) || len(members) < 2 {
		return nil, api.Errorf(api.KindLocking, "this host (%s) is not among the members of %s in virtlvm.toml (%s)", cb.Host, vg, strings.Join(members, ", "))
	}
	q := api.ClaimsQuery{VG: vg, Members: members, BootID: cb.BootID, LVs: lvs}
	answers, missing := hosts.Each(ctx, hosts.Group{Names: cb.others(members)}, func(ctx context.Context, host string) ([]api.Claim, error) {
		return cb.queryMember(cb.Branch(ctx, "asks "+host+" about "+vg), host, q)
	})
	replies := map[string][]api.Claim{}
	for _, m := range missing {
		if !errors.Is(m.Err, ErrFenced) {
			return nil, m.Err
		}
		replies[m.Host] = nil
	}
	for _, answer := range answers {
		replies[answer.Host] = answer.Value
	}
	return replies, nil
}

// queryMember queries one member. It returns ErrFenced if the member is unreachable and fenced.
func (cb *ClaimBackend) queryMember(ctx context.Context, host string, q api.ClaimsQuery) (claims []api.Claim, err error) {
	short, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	answer, err := api.CallClaims.Do(short, cb.Remote, host, q)
	if err == nil || api.Answered(err) {
		if err := cb.Fencing.recordContact(ctx, host, answer.BootID); err != nil {
			return nil, err
		}
	}
	switch kind := api.KindOf(err); {
	case err == nil:
	case api.Answered(err), kind != api.KindUnreachable && kind != api.KindUnknown:
		return nil, api.Errorf(kind, "%s, a member of %s, refused the request: %s", host, q.VG, executor.PeerMessage(err))
	case cb.Fencing.isFenced(ctx, host):
		return nil, ErrFenced
	default:
		return nil, api.Errorf(api.KindUnknown, "%s, a member of %s, did not report its claims (%v), "+
			"so no volume in the group can be activated; bring that host back online or, if you are certain that it is powered off, "+
			"run %s", host, q.VG, err, api.AdviseOn(cb.Host, "virtlvm host fenced %s", host))
	}
	if !validAnswer(answer) {
		return nil, api.Errorf(api.KindUnknown, "%s, a member of %s, reported invalid claims; compare 'virtlvm version' on both hosts", host, q.VG)
	}
	cb.Fencing.recordBoot(host, answer.BootID)
	return answer.Claims, nil
}

// validAnswer requires a boot ID and known modes. An empty answer must not mean that everything is free.
func validAnswer(a api.ClaimsAnswer) bool {
	known := func(mode string) bool {
		switch model.LockMode(mode) {
		case model.ModeOff, model.ModeSH, model.ModeEX:
			return true
		}
		return false
	}
	return a.BootID != "" && !slices.ContainsFunc(a.Claims, func(c api.Claim) bool { return !known(c.Wanted) || !known(c.Claimed) })
}

// Intent is a volume that this host wants to claim.
type Intent struct {
	Volume model.Volume
	Mode   model.LockMode
}

// Request asks the other members to grant published intents, and returns the refusals by volume. If waitForTie is set,
// the winner of a tie waits for the others to withdraw.
func (cb *ClaimBackend) Request(ctx context.Context, vg string, intents []Intent, waitForTie bool) (refused map[model.VolumeID]error, err error) {
	lvs := make([]string, 0, len(intents))
	for _, w := range intents {
		lvs = append(lvs, w.Volume.ID.LV)
	}
	for deadline := cb.Now().Add(tieTimeout); ; {
		replies, err := cb.queryAll(ctx, vg, lvs)
		if err != nil {
			return nil, err
		}
		refused, rivals := evaluate(intents, replies)
		if !waitForTie || len(rivals) == 0 || cb.Now().After(deadline) || !cb.winsTie(vg, lvs, rivals) {
			return refused, nil
		}
		if err := cb.Sleep(ctx, tiePause); err != nil {
			return nil, err
		}
	}
}

// evaluate returns the refusals that follow from the answers. If they are all ties, it also returns the competing intents
// by host.
func evaluate(intents []Intent, replies map[string][]api.Claim) (refused map[model.VolumeID]error, rivals map[string][]api.Claim) {
	refused, rivals = map[model.VolumeID]error{}, map[string][]api.Claim{}
	tie := true
	for _, w := range intents {
		for _, host := range slices.Sorted(maps.Keys(replies)) {
			for _, c := range replies[host] {
				if c.LV != w.Volume.ID.LV || compatible(w.Mode, c) {
					continue
				}
				if refused[w.Volume.ID] == nil {
					refused[w.Volume.ID] = claimRefusal(w.Volume, host, c)
				}
				rivals[host], tie = append(rivals[host], c), tie && onlyIntent(c)
			}
		}
	}
	if !tie {
		return refused, nil
	}
	return refused, rivals
}

// winsTie reports whether every rival is going to withdraw: because its name sorts later, or because this host has already
// claimed or activated a volume that both want, so that the rival sees no tie.
func (cb *ClaimBackend) winsTie(vg string, lvs []string, rivals map[string][]api.Claim) bool {
	own, _ := cb.localClaims(vg, lvs) //nolint:errcheck // without them, the names decide
	taken := func(wanted api.Claim) bool {
		return slices.ContainsFunc(own, func(c api.Claim) bool { return c.LV == wanted.LV && !onlyIntent(c) })
	}
	for host, intents := range rivals {
		if host < cb.Host && !slices.ContainsFunc(intents, taken) {
			return false
		}
	}
	return true
}

// onlyIntent reports whether a host has neither claimed nor activated the volume yet.
func onlyIntent(c api.Claim) bool { return c.Claimed == string(model.ModeOff) && !c.Active }

// compatible reports whether both hosts want only shared access, and the other has claimed what it uses.
func compatible(mode model.LockMode, c api.Claim) bool {
	ex := string(model.ModeEX)
	otherOnlyReads := c.Wanted != ex && c.Claimed != ex
	hasClaimedItsUse := !c.Active || c.Claimed == string(model.ModeSH)
	return mode == model.ModeSH && otherOnlyReads && hasClaimedItsUse
}

func claimRefusal(v model.Volume, host string, c api.Claim) error {
	by := ""
	if c.By != "" {
		by = " for " + c.By
	}
	switch {
	case c.Claimed == string(model.ModeOff) && c.Active && c.By == "":
		return api.Errorf(api.KindHeld, "%s is active on %s but was not activated by virtlvm; to deactivate it, run %s",
			v.Name(), host, api.AdviseOn(host, "lvchange -an %s", v.Name()))
	case onlyIntent(c):
		return api.Errorf(api.KindHeld, "%s is about to be activated on %s%s; try again if that activation fails", v.Name(), host, by)
	case c.Claimed == string(model.ModeSH):
		return api.Errorf(api.KindHeld, "%s is claimed in shared mode by %s%s; stop the guest or command that uses it there", v.Name(), host, by)
	}
	return api.Errorf(api.KindHeld, "%s is claimed exclusively by %s%s; stop the guest that uses it there, or migrate it", v.Name(), host, by)
}
