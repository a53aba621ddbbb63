package flush

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// observation is a guest with one disk, whose chain begins with the top image.
type observation struct {
	pid   int
	job   string
	chain []string
}

func (o observation) domain() *domain.Domain {
	d := domain.Disk{Target: "vda", Source: domain.Source{Path: o.chain[0]}, Job: domain.Job{Type: o.job}}
	for _, path := range o.chain[1:] {
		d.Backing = append(d.Backing, domain.Source{Path: path})
	}
	return &domain.Domain{Disks: []domain.Disk{d}}
}

func TestMonitor(t *testing.T) {
	full, partial, flat := []string{"top", "mid", "base"}, []string{"top", "base"}, []string{"top"}
	for name, tt := range map[string]struct {
		seen            []observation
		failures, calls int
	}{
		"pull":           {seen: []observation{{1, "", full}, {1, "pull", full}, {1, "", flat}, {1, "", flat}}, calls: 1},
		"unobserved job": {seen: []observation{{1, "", full}, {1, "", partial}}, calls: 1},
		"busy libvirt":   {seen: []observation{{1, "", full}, {1, "", flat}}, failures: 2, calls: 3},
		"cancelled":      {seen: []observation{{1, "pull", full}, {1, "", full}}},
		"commit":         {seen: []observation{{1, "commit", full}, {1, "", partial}}},
		"snapshot":       {seen: []observation{{1, "", full}, {1, "", append([]string{"new"}, full...)}}},
		"restart":        {seen: []observation{{1, "", full}, {2, "", flat}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls := make(chan string, attempts)
				m := &Monitor{Log: slog.New(slog.DiscardHandler), Flush: func(_ context.Context, uuid string) error {
					if calls <- uuid; len(calls) <= tt.failures {
						return errors.New("busy")
					}
					return nil
				}}
				for _, o := range tt.seen {
					m.Status = func(running.Guest) (*domain.Domain, error) { return o.domain(), nil }
					g := running.Guest{UUID: "u", PID: o.pid, Alive: running.Alive}
					m.Update(t.Context(), running.Snapshot{ByUUID: map[string]running.Guest{"u": g}})
				}
				time.Sleep(time.Minute)
				assert.Len(t, calls, tt.calls)
			})
		})
	}
}
