package needs

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

// State is that of a needed object on this host.
type State int

// The states.
const (
	Settled   State = iota // this host has it, perhaps as an ephemeral secret, or does not need it
	Differs                // the copies of the hosts differ, so none is copied
	Nowhere                // no host that has answered has a copy to give
	Removed                // this host has had it, and somebody has removed it
	Available              // a preview has found that it would be copied
	Copied                 // this round has copied it
	Failed                 // it cannot be copied now
)

// Finding is the result of a round for one object.
type Finding struct {
	Ref   objects.Ref
	Guest string // one that needs it
	State State
	From  string // the source of a copy
	// Detail explains Differs and Failed.
	Detail string
	// WasRemoved means that a copy undoes a removal.
	WasRemoved bool
}

// Report is the result of a round. Its findings omit what is Settled.
type Report struct {
	Findings []Finding
	Missing  hosts.Missing
	// Outdated are the hosts with release 0.6.0.
	Outdated []string
}

// mode says what a round does besides the survey.
type mode struct {
	informs   []string // the hosts that get query.HasChanged
	isPreview bool     // it changes nothing
	restores  bool     // it also copies what was removed
}

// Sync copies what the registered guests and the further needs lack on this host, even if it was removed here.
func (k *Keeper) Sync(ctx context.Context, further map[objects.Ref]Need, isPreview bool) (Report, error) {
	demand := k.Demand()
	for ref, need := range further {
		demand.add(ref, need)
	}
	report, err := k.round(ctx, k.Hosts(ctx), demand, mode{restores: true, isPreview: isPreview})
	if !isPreview { // a pass updates the alarms
		k.isOutdated.Store(true)
		k.Wake.Set()
	}
	return report, err
}

// round surveys the hosts, and copies what this one lacks.
//
// Steps, for each object:
//  1. The host fetches it, and verifies that it is the copy which the survey has compared.
//  2. It defines the object, unless libvirt has one with that name or UUID.
//  3. For a secret, it sets the value, unless there is one.
//  4. It notes that it has had the object.
//
// Commit point: step 2 for a filter, and step 3 for a secret.
//
// After a crash: a secret can be defined without a value, which the next round sets. The next survey also repeats step 4.
func (k *Keeper) round(ctx context.Context, group hosts.Group, demand Demand, m mode) (Report, error) {
	if !m.isPreview {
		if err := k.turn.Acquire(ctx, 1); err != nil {
			return Report{}, err
		}
		defer k.turn.Release(1)
	}
	s, err := k.survey(ctx, group, demand, m)
	if err != nil {
		return Report{}, err
	}

	report := Report{Missing: s.missing, Outdated: s.outdated}
	for _, ref := range s.refs() {
		finding := k.judge(ctx, s, ref, m)
		if finding.State == Available && !m.isPreview {
			finding = k.bring(ctx, s, finding)
		}
		if finding.State != Settled {
			report.Findings = append(report.Findings, finding)
		}
	}
	if m.isPreview {
		return report, nil
	}

	k.remember(ctx, s)
	if !m.restores {
		k.problems.Store(new(problemsOf(report.Findings)))
		k.forgetUnneeded(ctx, demand, s.needs)
	}
	return report, nil
}

// judge decides what becomes of an object.
func (k *Keeper) judge(ctx context.Context, s survey, ref objects.Ref, m mode) Finding {
	finding := Finding{Ref: ref, Guest: s.needs[ref].Guest}
	with := func(state State, detail string) Finding {
		finding.State = state
		finding.Detail = detail
		return finding
	}
	if parties, description := k.dispute(s, ref); parties != nil {
		return with(Differs, description)
	}
	all := s.copies[ref]
	if all[k.Host].exists() || !s.needs[ref].IsLocal {
		return with(Settled, "")
	}

	holders := all.holders()
	if len(holders) == 0 && !m.restores { // an idle libvirt is not started for this
		return with(Nowhere, "")
	}
	isEphemeral, err := k.hasEphemeral(ctx, ref)
	if err != nil {
		return with(Failed, err.Error())
	}
	if isEphemeral {
		return with(Settled, "")
	}
	if len(holders) == 0 {
		return with(Nowhere, "")
	}

	finding.WasRemoved = k.memory.of(ctx, ref).WasHere
	if finding.WasRemoved && !m.restores {
		return with(Removed, "")
	}
	source, isReadable := all.source()
	if !isReadable {
		return with(Failed, fmt.Sprintf("on %s, %s", holders[0], all[holders[0]].Unreadable))
	}
	if empty := all[k.Host].Secret; empty.UUID != "" && !empty.Private && all[source].Secret.Private {
		undefine := api.AdviseOn(k.Host, "virsh secret-undefine %s", empty.UUID)
		return with(Failed, fmt.Sprintf("it is private on %s, but not in the definition without a value here; run %s", source, undefine))
	}
	finding.From = source
	return with(Available, "")
}

func (k *Keeper) hasEphemeral(ctx context.Context, ref objects.Ref) (bool, error) {
	if ref.Kind != objects.KindSecret {
		return false, nil
	}
	ephemeral, err := k.Libvirt.EphemeralSecrets(ctx)
	return slices.ContainsFunc(ephemeral, func(secret objects.Secret) bool { return secret.Is(ref) }), err
}

// errHasValue means that an administrator, or the copy for another reference to the secret, has come first.
var errHasValue = errors.New("the secret has a value")

// bring copies an Available object.
func (k *Keeper) bring(ctx context.Context, s survey, finding Finding) Finding {
	err := k.install(ctx, s, finding.Ref, finding.From)
	switch {
	case errors.Is(err, errHasValue):
		finding.State = Settled
	case err != nil:
		finding.State = Failed
		finding.Detail = api.OneLine(err.Error())
	default:
		finding.State = Copied
		k.memory.noteHere(ctx, finding.Ref)
		k.Copied(finding.Ref, finding.From)
	}
	return finding
}

func (k *Keeper) install(ctx context.Context, s survey, ref objects.Ref, source string) error {
	fetching, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	fetched, err := callFetch.Do(fetching, k.Peers, source, ref)
	if err != nil {
		return err
	}
	compared := s.copies[ref][source].Proof
	hasChanged := fmt.Errorf("it has just changed on %s", source)

	if ref.Kind == objects.KindFilter {
		filter, err := objects.ParseFilter(fetched.XML)
		if err != nil {
			return err
		}
		if filter.Name != ref.ID || filter.Digest != compared {
			return hasChanged
		}
		return k.Libvirt.AddFilter(ctx, filter.Name, fetched.XML)
	}

	secret, err := objects.ParseSecret(fetched.XML)
	if err != nil {
		return err
	}
	if !secret.Is(ref) || secret.Ephemeral || proofOf(s.salt, sha256.Sum256(fetched.Value)) != compared {
		return hasChanged
	}
	return k.installSecret(ctx, ref, secret, fetched)
}

// installSecret keeps a definition that this host has, and gives it the value.
func (k *Keeper) installSecret(ctx context.Context, ref objects.Ref, secret objects.Secret, fetched parcel) error {
	if local, isDefined := k.readSecrets().byRef[ref]; isDefined {
		secret.UUID = local.UUID
	} else if err := k.Libvirt.AddSecret(ctx, secret.UUID, fetched.XML); err != nil {
		return err
	}

	return k.Libvirt.SetSecretValue(ctx, secret.UUID, fetched.Value, func() error {
		local, err := k.Files.Secret(secret.UUID)
		if err != nil {
			return err
		}
		if local.HasValue {
			return errHasValue
		}
		if secret.Private && !local.Private {
			return errors.New("its definition here is not private")
		}
		return nil
	})
}

// remember notes the disputes. It also ends the removal of an object that is gone from all hosts, so that a new one is copied.
func (k *Keeper) remember(ctx context.Context, s survey) {
	k.memory.update(ctx, func(notes map[objects.Ref]note) {
		for ref, all := range s.copies {
			isGone := len(s.missing) == 0 && len(s.outdated) == 0 && len(all.holders()) == 0
			parties, _ := k.dispute(s, ref)
			notes[ref] = note{WasHere: notes[ref].WasHere && !isGone, Disputed: parties}
		}
	})
}

func problemsOf(findings []Finding) (all []*alarm.Problem) {
	for _, f := range findings {
		about := alarm.About{Name: f.Ref.ID, Objects: []string{f.Ref.String()}, Detail: f.Detail}
		switch f.State {
		case Differs:
			about.Detail = fmt.Sprintf("guest %s needs it; %s", f.Guest, f.Detail)
			all = append(all, alarm.CopiesDiffer.Raise(about))
		case Removed:
			all = append(all, alarm.NeedRemoved.Raise(about))
		case Failed:
			all = append(all, alarm.NeedNotCopied.Raise(about))
		default: // the checks of the guests report what no host has
		}
	}
	return all
}

// IsDisputedBy reports whether a host was among those whose copies of an object differed when it last answered.
func (k *Keeper) IsDisputedBy(ctx context.Context, ref objects.Ref, host string) bool {
	return slices.Contains(k.memory.of(ctx, ref).Disputed, host)
}
