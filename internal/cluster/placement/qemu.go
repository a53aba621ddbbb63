package placement

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/peer/hosts"
)

const (
	// qemuTimeout bounds the wait for a host. One that is slower counts as silent.
	qemuTimeout = 10 * time.Second
	// Refresh asks again after qemuMaxAge, and after qemuRetry if a live host has never answered.
	qemuMaxAge = time.Hour
	qemuRetry  = 30 * time.Second
)

// QEMUSurvey finds out which releases of QEMU the hosts have.
type QEMUSurvey struct {
	Local   Local
	Peers   api.Caller
	Cluster hosts.Lister
	Now     func() time.Time
}

// qemuAnswers is the result of a QEMUSurvey. It is shared, and so read-only.
type qemuAnswers struct {
	hosts platform.HostQEMUs
	at    time.Time
}

// Ask asks all hosts. One that is silent or down keeps the release that it has last reported.
func (s QEMUSurvey) Ask(ctx context.Context) platform.HostQEMUs {
	group := hosts.All(ctx, s.Cluster, s.Local.Name).Within(qemuTimeout)
	answers, missing := hosts.Ask(ctx, group, s.Peers, callHardware, s.Local.Hardware, nil)
	missing.Log(ctx, "query the release of QEMU on a host")

	var all platform.HostQEMUs
	for _, answer := range answers {
		all = append(all, platform.HostQEMU{Host: answer.Host, Release: platform.QEMU(answer.Value.Offers.QEMU)})
	}
	previous := s.last()
	for _, host := range missing.Hosts() {
		all = append(all, platform.HostQEMU{Host: host, Release: previous.releaseOf(host), Silent: true})
	}
	if s.Local.Parsed != nil && ctx.Err() == nil {
		s.Local.Parsed.qemu.Store(&qemuAnswers{hosts: all, at: s.Now()})
	}
	return all
}

// Known returns the latest answers. It asks only if this daemon has never done so.
func (s QEMUSurvey) Known(ctx context.Context) platform.HostQEMUs {
	if last := s.last(); !last.at.IsZero() {
		return last.hosts
	}
	return s.Ask(ctx)
}

// Refresh is Known for a periodic task. It also asks if the answers are old, or lack one of the live hosts.
func (s QEMUSurvey) Refresh(ctx context.Context, live []string) platform.HostQEMUs {
	last := s.last()
	maxAge := qemuMaxAge
	if slices.ContainsFunc(live, func(host string) bool { return last.releaseOf(host) == 0 }) {
		maxAge = qemuRetry
	}
	if s.Now().Sub(last.at).Abs() < maxAge {
		return last.hosts
	}
	return s.Ask(ctx)
}

func (s QEMUSurvey) last() qemuAnswers {
	if s.Local.Parsed != nil {
		if last := s.Local.Parsed.qemu.Load(); last != nil {
			return *last
		}
	}
	return qemuAnswers{}
}

func (a qemuAnswers) releaseOf(host string) platform.QEMU {
	for _, h := range a.hosts {
		if h.Host == host {
			return h.Release
		}
	}
	return 0
}
