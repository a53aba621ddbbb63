package guestsync

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/domain"
)

const installedUUID = "11111111-2222-4333-8444-000000000001"

// slowLibvirt writes a definition after the delay that belongs to it, even if the caller has stopped waiting.
type slowLibvirt struct {
	definition.Libvirt
	path   string
	delays map[string]time.Duration
}

func (l slowLibvirt) Define(ctx context.Context, xml string) error {
	written := make(chan error, 1)
	time.AfterFunc(l.delays[xml], func() { written <- os.WriteFile(l.path, []byte(xml), 0o600) })
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
		return undetermined("libvirt has not answered")
	}
}

func definitionTitled(title string) registration.Definition {
	xml := fmt.Sprintf("<domain type='kvm'><name>vm1</name><uuid>%s</uuid><title>%s</title></domain>", installedUUID, title)
	return registration.NewDefinition([]byte(xml), "kvm-a", time.Time{})
}

// registryWithDelays returns the registry of a host that has no guest yet.
func registryWithDelays(t *testing.T, delays map[string]time.Duration) *Registry {
	t.Helper()
	host := &engine.Engine{Env: &env.Env{Host: "kvm-b", Log: slog.New(slog.DiscardHandler), Now: time.Now}}
	r := New(host, Options{
		Resolver:    &domain.Resolver{Root: t.TempDir()},
		Definitions: t.TempDir(),
		Defined:     func() ([]*domain.Domain, error) { return nil, nil },
		Dir:         t.TempDir(),
		Finish:      func(_ context.Context, doc []byte) ([]byte, error) { return doc, nil },
	})
	libvirt := slowLibvirt{path: r.files.path("vm1"), delays: delays}
	r.Local = definition.Local{Libvirt: libvirt, Dir: r.Definitions, Turns: &definition.Turns{}}
	return r
}

// learn makes a definition the stored one, as a reading of the record does.
func learn(r *Registry, stored registration.Definition) {
	r.withGuest(installedUUID, func(g *guestMemory) {
		g.entry.Name = "vm1"
		g.entry.Volume = model.Volume{VG: "vg_san"}
		g.entry.Generation++
		g.entry.Guest = &registration.Guest{ID: "registration", Definition: stored}
	})
}

// A command stores several definitions in quick succession, and each makes this host reconcile the guest. If an older one
// were installed last, it would count as an edit, and undo the command on every host.
func TestOverlappingInstallationsLeaveTheNewestDefinition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second, newest := definitionTitled("first"), definitionTitled("second"), definitionTitled("newest")
		r := registryWithDelays(t, map[string]time.Duration{first.XML: 2 * time.Second, second.XML: time.Second})

		var installations sync.WaitGroup
		for _, stored := range []registration.Definition{first, second} {
			learn(r, stored)
			installations.Go(func() { assert.NoError(t, r.installDefinition(t.Context(), installedUUID)) })
			synctest.Wait()
		}
		learn(r, newest)
		installations.Wait()

		changes, _, err := r.localChanges(installedUUID, "vm1", false)
		require.NoError(t, err)
		assert.Equal(t, newest.XML, changes.Definition.XML)
		assert.False(t, changes.hasEdit(r.memory(installedUUID).entry.Guest))
	})
}

func TestInstallationWaitsForADefinitionThatWasGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, newest := definitionTitled("slow"), definitionTitled("newest")
		r := registryWithDelays(t, map[string]time.Duration{slow.XML: time.Minute})
		learn(r, slow)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		require.Equal(t, api.KindUnknown, api.KindOf(r.installDefinition(ctx, installedUUID)))
		assert.Equal(t, time.Second, time.Since(began))

		learn(r, newest)
		require.NoError(t, r.installDefinition(t.Context(), installedUUID))
		time.Sleep(time.Hour)

		changes, _, err := r.localChanges(installedUUID, "vm1", false)
		require.NoError(t, err)
		assert.Equal(t, newest.XML, changes.Definition.XML)
	})
}

func TestInstallationDoesNotWaitForAnotherBeyondItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored := definitionTitled("stored")
		r := registryWithDelays(t, map[string]time.Duration{stored.XML: time.Hour})
		learn(r, stored)
		var slow sync.WaitGroup
		slow.Go(func() { assert.NoError(t, r.installDefinition(t.Context(), installedUUID)) })
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorContains(t, r.installDefinition(ctx, installedUUID), "timed out waiting for libvirt")
		slow.Wait()
	})
}
