package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/peer/hosts"
)

// soleSecret is a secret that is lost with a host.
type soleSecret struct {
	ref objects.Ref
	// need completes the sentence "..., which". It is empty if nothing needs the secret.
	need string
}

// checkSecrets returns the secrets that are lost with a host. It refuses the loss of a needed one, unless that is confirmed.
func (k remove) checkSecrets(ctx context.Context, args api.HostRemoveArgs) ([]soleSecret, error) {
	sole := k.soleSecrets(ctx, args.Host)
	var needed []string
	for _, secret := range sole {
		if secret.need != "" {
			needed = append(needed, fmt.Sprintf("%s, which %s", secret.ref, secret.need))
		}
	}
	if len(needed) == 0 || args.LoseSecrets {
		return sole, nil
	}
	return nil, refuse.InUse("no other host is known to have its copy of %s; start %s and run %s; if that does not copy the secret, "+
		"define it from your own copy or that in %s there; to give up what it encrypts, run %s",
		strings.Join(needed, ", or of "), args.Host,
		api.Advise("virtlvm host sync %s", k.Host), objects.SecretDir, api.Advise("virtlvm host remove %s --lose-secrets", args.Host))
}

func (k remove) soleSecrets(ctx context.Context, host string) (sole []soleSecret) {
	kept, _ := profile.In(k.Dirs.State).Profile(host)
	isListed := kept.Has(profile.PartSecrets) // otherwise, the host may have any secret
	others := k.remainingSecrets(ctx, host)
	demand := k.Needs.Demand()
	for _, ref := range slices.SortedFunc(maps.Keys(demand.Needs), objects.Ref.Compare) {
		mayBeThere := !isListed || slices.ContainsFunc(kept.Secrets, func(s profile.Secret) bool { return s.Is(ref) })
		if ref.Kind != objects.KindSecret || !mayBeThere {
			continue
		}
		need := "guest " + demand.Needs[ref].Guest + " needs"
		if k.Needs.IsDisputedBy(ctx, ref, host) {
			sole = append(sole, soleSecret{ref, need + ", and whose copies differ"})
		} else if !others.have(ctx, ref) {
			sole = append(sole, soleSecret{ref, need})
		}
	}

	rest := slices.DeleteFunc(slices.Clone(kept.Secrets), func(s profile.Secret) bool {
		return isDemanded(demand, s.Secret) || others.have(ctx, s.Refs()[0])
	})
	return append(sole, k.explainRest(ctx, host, rest, demand.Unread)...)
}

func isDemanded(demand needs.Demand, secret objects.Secret) bool {
	return slices.ContainsFunc(secret.Refs(), func(ref objects.Ref) bool {
		_, isNeeded := demand.Needs[ref]
		return isNeeded
	})
}

// explainRest finds what needs the secrets that no readable record names. One whose use cannot be ruled out counts as needed.
func (k remove) explainRest(ctx context.Context, host string, rest []profile.Secret, unreadGuests []string) (sole []soleSecret) {
	var secrets []objects.Secret
	for _, secret := range rest {
		secrets = append(secrets, secret.Secret)
	}
	uses, unsearched := otherUses(ctx, k.Deps, secrets)
	for _, secret := range rest {
		lost := soleSecret{ref: secret.Refs()[0]}
		switch {
		case uses[secret.UUID].what != "":
			lost.need = uses[secret.UUID].what + " needs"
		case secret.Guest != "":
			lost.need = fmt.Sprintf("the unregistered guest %s on %s needs", secret.Guest, host)
		case len(unreadGuests) > 0:
			lost.need = fmt.Sprintf("guest %s may need, whose record cannot be read", unreadGuests[0])
		case unsearched != nil:
			lost.need = fmt.Sprintf("a backup may need (%s)", api.OneLine(unsearched.Error()))
		}
		sole = append(sole, lost)
	}
	return sole
}

// remaining is what is known of the secrets of the hosts that stay.
type remaining struct {
	refs map[objects.Ref]bool
	// outdated are the hosts with release 0.6.0, which answer only for one secret at a time.
	outdated []string
	peers    api.Caller
}

// remainingSecrets takes the profile of a host that does not answer.
func (k remove) remainingSecrets(ctx context.Context, leaving string) remaining {
	r := remaining{refs: map[objects.Ref]bool{}, peers: k.Peers}
	add := func(secret objects.Secret) {
		for _, ref := range secret.Refs() {
			r.refs[ref] = true
		}
	}
	answers, missing := k.Needs.Inventories(ctx)
	for _, answer := range answers {
		if answer.Value.IsOutdated {
			r.outdated = append(r.outdated, answer.Host)
		}
		for _, secret := range answer.Value.Secrets {
			add(secret)
		}
	}
	for _, host := range missing.Hosts() {
		if host == leaving || host == hosts.Unknown {
			continue
		}
		kept, _ := profile.In(k.Dirs.State).Profile(host)
		for _, secret := range kept.Secrets {
			add(secret.Secret)
		}
	}
	return r
}

func (r remaining) have(ctx context.Context, ref objects.Ref) bool {
	return r.refs[ref] || slices.ContainsFunc(r.outdated, func(host string) bool {
		answer, err := prereq.Call.Do(ctx, r.peers, host, prereq.Query{Needs: []prereq.Need{{Type: prereq.Secret, Name: ref.ID}}})
		tolerate.Log(ctx, "ask "+host+" for a secret", err) // it then counts as missing
		return err == nil && len(answer.Problems) == 0
	})
}
