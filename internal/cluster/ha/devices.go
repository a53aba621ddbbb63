package ha

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/platform"
)

// unprotected replaces the state "protected" of a guest with host devices if no other host could restart it.
const unprotected = "unprotected"

// deviceSurveyTimeout keeps a host that hangs from delaying a listing of the guests for long.
const deviceSurveyTimeout = 10 * time.Second

// markUnprotected asks the hosts about the protected guests that have host devices. guests is keyed by UUID, and absent are the
// hosts that are known not to answer.
func markUnprotected(ctx context.Context, guests map[string]*api.ClusterGuest, all []guest, absent []string, survey Surveyor) {
	all = slices.DeleteFunc(slices.Clone(all), func(g guest) bool {
		status := guests[g.UUID].HA
		return status == nil || status.State != string(registration.Protected) || !g.hasHostDevices()
	})
	if len(all) == 0 {
		return
	}
	var hosts []string
	for _, g := range all {
		hosts = append(hosts, g.candidates()...)
	}
	slices.Sort(hosts)
	hosts = slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return slices.Contains(absent, host) })

	ctx, cancel := context.WithTimeout(ctx, deviceSurveyTimeout)
	defer cancel()
	answers := askForRestarts(ctx, survey, hosts, all)
	for i, g := range all {
		others := slices.DeleteFunc(slices.Clone(answers), func(c *placement.Candidate) bool {
			return c.Host == g.Guest.Run.Host.Name || !slices.Contains(g.candidates(), c.Host)
		})
		choice := others.ChooseOrTry(i, g.among(placement.Layout{}))
		if choice.Host != "" {
			continue
		}
		status := guests[g.UUID].HA
		status.State = unprotected
		status.Detail = "no other host could restart it: " + choice.String()
		if len(others) == 0 {
			status.Detail = "it has devices of its host, and no other allowed host answers"
		}
	}
}

func (g guest) hasHostDevices() bool {
	text := g.Guest.Definition.XML
	if !strings.Contains(text, "hostdev") { // most guests, which need not be parsed
		return false
	}
	return len(platform.NeedsOf([]byte(text)).Devices) > 0 || len(platform.AddressedDevices([]byte(text))) > 0
}
