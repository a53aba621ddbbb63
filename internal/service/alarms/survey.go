package alarms

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/peer"
	"virtlvm/internal/peer/hosts"
)

// findings are the result of a survey.
type findings struct {
	began     time.Time
	self      string
	complete  bool                 // this host has read all lockspaces
	alarms    []api.Alarm          // one for each key
	hosts     map[string]knownHost // all, including this one
	reports   map[string]report    // of those that answered
	standings map[string]*standing // of the other hosts that can send
}

// answered lists the other hosts that have answered and store the document.
func (f findings) answered() []string { return slices.Sorted(maps.Keys(f.standings)) }

// Alarms answers api.RouteAlarms.
func (s *Service) Alarms(ctx context.Context) []api.Alarm {
	found := s.survey(ctx, true)
	all := found.alarms
	st, _ := s.store.read() //nolint:errcheck // an unreadable file is an alarm
	for i, a := range all {
		all[i] = found.softened(a)
		all[i].SilencedUntil = st.silencedUntil(a, s.Now())
	}
	return all
}

// Knows reports whether a host belonged to the cluster when the lockspaces were last read.
func (s *Service) Knows(host string) bool { return s.store.knows(host) && !s.Removed(host) }

// Known returns the other hosts of which Knows is true.
func (s *Service) Known() []string {
	st, _ := s.store.read() //nolint:errcheck // it then knows none
	return slices.DeleteFunc(slices.Sorted(maps.Keys(st.Hosts)), s.Removed)
}

// Remember adds a host with which this one has had contact. Without targets, no survey would.
func (s *Service) Remember(host string) {
	if host == s.Host || s.store.knows(host) {
		return
	}
	s.store.apply(func(st *state) {
		if st.Hosts == nil {
			st.Hosts = map[string]knownHost{}
		}
		st.Hosts[host] = knownHost{}
	})
}

// otherHosts returns the hosts of an observation, and those from earlier ones if it is incomplete.
func (s *Service) otherHosts(o Observation) []string {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(o.Hosts)), s.Removed)
	s.store.apply(func(st *state) {
		if !o.Complete {
			names = slices.DeleteFunc(slices.AppendSeq(names, maps.Keys(st.Hosts)), s.Removed)
		}
		before := st.Hosts
		st.Hosts = map[string]knownHost{}
		for _, name := range names {
			st.Hosts[name] = before[name]
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// survey collects the alarms of all hosts. For a user, who is waiting, it does not call those that sanlock has given up.
func (s *Service) survey(ctx context.Context, forUser bool) findings {
	f := findings{began: s.Now(), self: s.Host, hosts: map[string]knownHost{}, reports: map[string]report{}, standings: map[string]*standing{}}
	o := s.reporter.get(ctx, true)
	names, q := s.otherHosts(o), request{Report: true, Fresh: forUser}
	st, err := s.store.read()
	if err == nil {
		q.Digest = st.digest()
	}
	if !forUser {
		q.Standing = s.standing()
	}
	responses, missing := hosts.Each(ctx, atOnce(names), func(ctx context.Context, host string) (response, error) {
		if m := o.Hosts[host]; forUser && m.State != "" && !m.Live && !s.election.hasCalled(host) {
			return response{}, errors.New("it was not asked")
		}
		return s.ask(ctx, host, q)
	})
	f.reports[s.Host], f.hosts[s.Host], f.complete = s.report(o), knownHost{drainState: o.drainState}, o.Complete
	for _, host := range names {
		r, answered := responses.Of(host)
		p := hostProblem(host, o.Hosts[host], missing.Of(host))
		if p != nil && p.Type == alarm.Undetermined {
			f.alarms = append(f.alarms, p.On(host)) // only that host can report the end
		} else if p != nil {
			f.alarms = append(f.alarms, p.On(""))
		}
		f.hosts[host] = st.Hosts[host]
		if answered {
			f.reports[host] = r.Report
		}
		if p != nil {
			f.hosts[host] = st.Hosts[host].afterAbsence(f.began)
		} else if answered {
			f.hosts[host] = st.Hosts[host].afterAnswer(r.Report)
		}
		if r.Standing != nil {
			f.standings[host] = r.Standing
		}
	}
	for _, host := range slices.Sorted(maps.Keys(f.reports)) {
		f.alarms = append(f.alarms, f.reports[host].Alarms...)
	}
	f.alarms = alarm.MergeByKey(f.alarms)
	s.date(f.alarms)
	s.store.apply(func(st *state) {
		for host := range st.Hosts {
			if known, surveyed := f.hosts[host]; surveyed {
				st.Hosts[host] = known
			}
		}
	})
	return f
}

// hostProblem judges a host by its leases, and by the outcome of the call to it.
func hostProblem(host string, m Membership, err error) *alarm.Problem {
	about, up := alarm.About{Host: host, Objects: []string{host}}, err == nil || api.Answered(err)
	refused, isRefused := errors.AsType[*api.RefusedRelease](err)
	switch {
	case m.State != "" && up:
		about.VG = m.VG
		return alarm.HostWithoutLease.Raise(about)
	case m.State == model.HostFail:
		about.Detail = "its volumes remain locked until the leases expire"
		return alarm.HostFailing.Raise(about)
	case m.State == model.HostDead:
		return alarm.HostDown.Raise(about)
	case isRefused:
		about.Detail = "it runs virtlvm " + refused.Version + ", and the state of its guests is unknown"
		return alarm.HostRefused.Raise(about)
	case up:
		return alarm.Undetermined.If(err, about)
	}
	if u, ok := errors.AsType[*peer.Unreachable](err); ok {
		about.Detail, about.Remedy = u.Why, u.Remedy
		return alarm.HostUnreachable.Raise(about)
	}
	return alarm.HostUnreachable.If(err, about)
}
