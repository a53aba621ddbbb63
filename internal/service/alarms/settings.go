package alarms

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/service/notify"
)

const maxTargets = 16

// Targets answers api.RouteNotify.
func (s *Service) Targets() ([]api.NotifyTarget, error) {
	st, err := s.store.read()
	standings := s.election.standings(map[string]*standing{s.Host: {Failures: s.courier.failures()}})
	all := []api.NotifyTarget{}
	for _, name := range st.Targets.keys() {
		t := notify.Redact(st.Targets[name].Value.settings())
		if last := st.Deliveries[name]; last.Value != nil {
			t.LastSent, t.LastSender = *last.Value, last.By
		}
		for _, host := range slices.Sorted(maps.Keys(standings)) {
			for _, queue := range slices.Sorted(maps.Keys(standings[host].Failures)) {
				if target, _ := splitQueue(queue); target == name && t.Problem == "" {
					t.Problem = host + ": " + standings[host].Failures[queue]
				}
			}
		}
		all = append(all, t)
	}
	return all, err
}

// Set answers api.RouteNotifySet. A new target receives the alarms that were already sent to the others.
func (s *Service) Set(ctx context.Context, t api.NotifySetRequest) (api.Replication, error) {
	if err := notify.Check(t); err != nil {
		return api.Replication{}, err
	}
	return s.change(ctx, func(d *document, now time.Time) error {
		if d.Targets[t.Name].Value == nil {
			if len(d.Targets.keys()) >= maxTargets {
				return api.Errorf(api.KindBadRequest, "cannot set the notification target %s: there are %d already; delete one first", t.Name, maxTargets)
			}
			for _, key := range d.Announced.keys() {
				if d.silencedUntil(*d.Announced[key].Value, now).IsZero() {
					d.post([]string{t.Name}, event(notify.Raised, *d.Announced[key].Value, s.Host, now))
				}
			}
		}
		d.Targets.put(t.Name, storedAs(t), s.Host, now)
		d.dropUnserved()
		return nil
	})
}

// Delete answers api.RouteNotifyDelete.
func (s *Service) Delete(ctx context.Context, q api.NotifyNameRequest) (api.Replication, error) {
	return s.change(ctx, func(d *document, now time.Time) error {
		if _, err := d.target(q.Name); err != nil {
			return err
		}
		d.Targets.put(q.Name, nil, s.Host, now)
		d.Deliveries.put(q.Name, nil, s.Host, now)
		d.dropUnserved()
		if len(d.Targets.keys()) == 0 { // no round will clear them
			for _, key := range d.Announced.keys() {
				d.Announced.put(key, nil, s.Host, now)
			}
		}
		return nil
	})
}

// Test answers api.RouteNotifyTest. Every host sends, because each can become the sender.
func (s *Service) Test(ctx context.Context, q api.NotifyNameRequest) ([]api.NotifyTest, error) {
	st, err := s.store.read()
	if err == nil {
		_, err = st.target(q.Name)
	}
	if err != nil {
		return nil, err
	}
	group := atOnce(append([]string{s.Host}, s.otherHosts(s.reporter.get(ctx, true))...)).Within(testTimeout)
	group.Self = s.Host
	missing := hosts.Tell(ctx, group, func(ctx context.Context, host string) error {
		if host == s.Host {
			return s.test(ctx, q.Name)
		}
		return s.tell(ctx, host, q.Name)
	})
	tests := make([]api.NotifyTest, len(group.Names))
	for i, host := range group.Names {
		tests[i].Host = host
		if err := missing.Of(host); err != nil {
			tests[i].Problem = err.Error()
		}
	}
	return tests, nil
}

func (s *Service) test(ctx context.Context, name string) error {
	st, err := s.store.read()
	if err != nil {
		return err
	}
	t, err := st.target(name)
	if err != nil {
		return err
	}
	return s.Send(ctx, t, s.message(st.document, notify.TypeTest))
}

func (d document) target(name string) (notify.Target, error) {
	if t := d.Targets[name].Value; t != nil {
		return t.settings(), nil
	}
	known := cmp.Or(strings.Join(d.Targets.keys(), ", "), "none")
	return notify.Target{}, api.Errorf(api.KindNotFound, "notification target %q not found; known targets: %s", name, known)
}

// change edits the document, and sends it to all hosts.
func (s *Service) change(ctx context.Context, edit func(*document, time.Time) error) (api.Replication, error) {
	if err := s.store.update(func(st *state) error { return edit(&st.document, s.Now()) }); err != nil {
		return api.Replication{}, err
	}
	others := s.otherHosts(s.reporter.get(ctx, true))
	failed := s.push(ctx, others).ByHost()
	failed[s.Host] = s.store.problem()
	r := api.Replication{Hosts: []string{}}
	for _, host := range append([]string{s.Host}, others...) {
		if err := failed[host]; err != nil {
			r.Missed = append(r.Missed, api.MissedHost{Host: host, Problem: err.Error()})
		} else {
			r.Hosts = append(r.Hosts, host)
		}
	}
	return r, nil
}
