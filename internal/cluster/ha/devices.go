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

// DevicePause separates the passes of Supervisor.SurveyDevices.
const DevicePause = time.Minute

// markUnprotected corrects the state of guests, which are keyed by UUID. absent are the hosts that are known not to answer.
func markUnprotected(ctx context.Context, guests map[string]*api.ClusterGuest, all []guest, absent []string, survey Surveyor) {
	all = slices.DeleteFunc(slices.Clone(all), func(g guest) bool {
		status := guests[g.UUID].HA
		return status == nil || status.State != string(registration.Protected)
	})
	for uuid, reason := range findUnprotected(ctx, all, absent, survey) {
		guests[uuid].HA.State = unprotected
		guests[uuid].HA.Detail = reason
	}
}

// SurveyDevices determines the guests that States reports as unprotected. It is separate from Pass, because no restart must wait for
// the other hosts, and any goroutine may call it.
func (s *Supervisor) SurveyDevices(ctx context.Context, survey Surveyor) {
	guests, _ := s.protected.Load().([]guest)
	s.unprotected.Store(findUnprotected(ctx, guests, nil, survey))
}

// findUnprotected asks the hosts about those of some protected guests that have host devices. It returns the reasons by UUID.
func findUnprotected(ctx context.Context, all []guest, absent []string, survey Surveyor) map[string]string {
	all = slices.DeleteFunc(slices.Clone(all), func(g guest) bool { return !g.hasHostDevices() })
	if len(all) == 0 {
		return nil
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
	reasons := map[string]string{}
	for i, g := range all {
		others := slices.DeleteFunc(slices.Clone(answers), func(c *placement.Candidate) bool {
			return c.Host == g.Guest.Run.Host.Name || !slices.Contains(g.candidates(), c.Host)
		})
		switch choice := others.ChooseOrTry(i, g.among(placement.Layout{})); {
		case len(others) == 0:
			reasons[g.UUID] = "it has devices of its host, and no other allowed host answers"
		case choice.Host == "":
			reasons[g.UUID] = "no other host could restart it: " + choice.String()
		}
	}
	return reasons
}

func (g guest) hasHostDevices() bool {
	text := g.Guest.Definition.XML
	if !strings.Contains(text, "hostdev") { // most guests, which need not be parsed
		return false
	}
	return len(platform.NeedsOf([]byte(text)).Devices) > 0 || len(platform.AddressedDevices([]byte(text))) > 0
}
