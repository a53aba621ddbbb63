package placement

import (
	"cmp"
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
func (s QEMUSurvey) Ask(ctx context.Context) platform.HostQEMUs { return s.survey(ctx, s.askHost) }

func (s QEMUSurvey) askHost(ctx context.Context, host string) (platform.QEMU, error) {
	if host == s.Local.Name {
		hardware, err := s.Local.Hardware(ctx, host, nil)
		return platform.QEMU(hardware.Offers.QEMU), err
	}
	hardware, err := callHardware.Do(ctx, s.Peers, host, nil)
	return platform.QEMU(hardware.Offers.QEMU), err
}

// fromProfile asks a host only if its profile lacks the release.
func (s QEMUSurvey) fromProfile(ctx context.Context, host string) (platform.QEMU, error) {
	if release := s.Local.Parsed.publishedQEMU(host); release != 0 {
		return release, nil
	}
	return s.askHost(ctx, host)
}

func (s QEMUSurvey) survey(ctx context.Context, source func(context.Context, string) (platform.QEMU, error)) platform.HostQEMUs {
	answers, missing := hosts.Each(ctx, hosts.All(ctx, s.Cluster, s.Local.Name).Within(qemuTimeout), source)
	missing.Log(ctx, "query the release of QEMU on a host")

	var all platform.HostQEMUs
	for _, answer := range answers {
		all = append(all, platform.HostQEMU{Host: answer.Host, Release: answer.Value})
	}
	previous := s.last()
	for _, host := range missing.Hosts() {
		release := cmp.Or(previous.releaseOf(host), s.Local.Parsed.publishedQEMU(host))
		all = append(all, platform.HostQEMU{Host: host, Release: release, Silent: true})
	}
	if s.Local.Parsed != nil && ctx.Err() == nil {
		s.Local.Parsed.qemu.Store(&qemuAnswers{hosts: all, at: s.Now()})
	}
	return all
}

// Known returns the latest answers, unless there are none or a profile has changed.
func (s QEMUSurvey) Known(ctx context.Context) platform.HostQEMUs {
	if last := s.last(); !last.at.IsZero() {
		return last.hosts
	}
	return s.survey(ctx, s.fromProfile)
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
	return s.survey(ctx, s.fromProfile)
}

// LearnQEMU notes the release in the profile of another host, which is 0 if it has published none.
func (c *Cache) LearnQEMU(host string, release platform.QEMU) {
	c.published.Store(host, release)
	if last := c.qemu.Load(); last != nil && release != 0 && last.releaseOf(host) != release {
		c.qemu.Store(&qemuAnswers{hosts: last.hosts})
	}
}

// QEMUOf returns the release of a host as of the last survey, or 0.
func (c *Cache) QEMUOf(host string) platform.QEMU {
	if last := c.qemu.Load(); last != nil {
		return last.releaseOf(host)
	}
	return 0
}

func (c *Cache) publishedQEMU(host string) platform.QEMU {
	if c == nil {
		return 0
	}
	value, _ := c.published.Load(host)
	release, _ := value.(platform.QEMU)
	return release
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
