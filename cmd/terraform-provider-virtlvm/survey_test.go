package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// fleet is a daemon with guests and independent volumes, which counts what it is asked.
type fleet struct {
	size     int
	address  string
	requests map[string]*atomic.Int64 // by route
	displays *sync.Map                // the tokens of all requests
}

func newFleet(t *testing.T, size int) fleet {
	var all api.ClusterGuests
	var disks catalog
	var described []api.GuestResources
	for i := range size {
		name := fmt.Sprint("vm", i)
		system := api.Volume{Name: "vg/" + name, UUID: name, Size: mebibyte, Disk: api.DiskIdentity{ID: name, Owner: name, Assigned: true}}
		data := fmt.Sprint("data", i)
		disks = append(disks, system, api.Volume{Name: "vg/" + data, UUID: data, Size: mebibyte, Thin: true, Disk: api.DiskIdentity{ID: data}})
		all.Guests = append(all.Guests, api.ClusterGuest{Name: name, UUID: name, State: "running"})
		drive := api.GuestDrive{Target: "vda", Device: "disk", Source: system.Name, Size: mebibyte, Disk: system.Disk}
		described = append(described, api.GuestResources{Name: name, UUID: name, Drives: []api.GuestDrive{drive}})
	}

	f := fleet{size: size, requests: map[string]*atomic.Int64{}, displays: new(sync.Map)}
	answers := map[string]any{}
	for route, answer := range map[string]any{
		api.RouteClusterGuests:  all,
		api.RouteVolumes:        disks,
		api.RouteGuestResources: described,
		api.RouteGuestSettings:  api.GuestSettings{CPUs: 1, Memory: mebibyte, Interfaces: []api.GuestInterface{{MAC: "a", Network: "lan"}}},
		api.RouteGuestAddresses: []api.GuestAddress{{Address: "192.0.2.1", MAC: "a"}},
	} {
		count := new(atomic.Int64)
		f.requests[route] = count
		answers[route] = func(r *http.Request) any {
			count.Add(1)
			f.displays.Store(r.Header.Get(api.HeaderDisplay), true)
			if name := r.URL.Query().Get("guest"); name != "" && route == api.RouteGuestResources {
				return described[slices.IndexFunc(described, func(g api.GuestResources) bool { return g.Name == name }):][:1]
			}
			return answer
		}
	}
	f.address = daemon(t, answers)
	return f
}

// refresh reads an imported resource as OpenTofu does, and returns its state.
func refresh[M any](t *testing.T, c *cluster, k kind[M], id string) tfsdk.State {
	a := &adapter[M]{kind: k, cluster: c}
	var described resource.SchemaResponse
	a.Schema(t.Context(), resource.SchemaRequest{}, &described)
	state := tfsdk.State{Schema: described.Schema, Raw: tftypes.NewValue(described.Schema.Type().TerraformType(t.Context()), nil)}
	assert.Empty(t, state.SetAttribute(t.Context(), path.Root("id"), id))

	resp := resource.ReadResponse{State: state}
	a.Read(t.Context(), resource.ReadRequest{State: state}, &resp)
	assert.Empty(t, resp.Diagnostics)
	assert.False(t, resp.State.Raw.IsNull(), id)
	return resp.State
}

// refreshAll reads every guest and independent volume, ten at a time as OpenTofu does.
func (f fleet) refreshAll(t *testing.T, c *cluster) {
	const parallelism = 10
	var workers sync.WaitGroup
	for first := range parallelism {
		workers.Go(func() {
			for i := first; i < f.size; i += parallelism {
				refresh(t, c, guests{}, fmt.Sprint("vm", i))
				refresh(t, c, volumes{}, fmt.Sprint("vg/data", i))
			}
		})
	}
	workers.Wait()
}

func processorTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func TestRefreshListsTheClusterOnce(t *testing.T) {
	for _, size := range []int{30, 300} {
		f := newFleet(t, size)
		began := processorTime(t)
		c := clusterOf(t, t.TempDir(), f.address)
		f.refreshAll(t, c)
		t.Logf("%d guests and volumes: %s of processor time, with that of the stub", size, processorTime(t)-began)

		for _, route := range []string{api.RouteClusterGuests, api.RouteGuestResources, api.RouteVolumes} {
			assert.EqualValues(t, 1, f.requests[route].Load(), route)
		}
		assert.EqualValues(t, size, f.requests[api.RouteGuestSettings].Load())
		require.NotEmpty(t, c.survey.display)
		for token := range f.displays.Range {
			assert.Equal(t, c.survey.display, token)
		}
	}
}

func TestRefreshAsksForAddressesThatTheListingLacks(t *testing.T) {
	state := refresh(t, clusterOf(t, t.TempDir(), newFleet(t, 1).address), guests{}, "vm0")
	var addresses []string
	require.Empty(t, state.GetAttribute(t.Context(), path.Root("addresses"), &addresses))
	assert.Equal(t, []string{"192.0.2.1"}, addresses)
}

func TestChangesReadAfresh(t *testing.T) {
	f := newFleet(t, 1)
	c := clusterOf(t, t.TempDir(), f.address)
	listings := func() int64 {
		before := f.requests[api.RouteVolumes].Load()
		for range 2 {
			_, err := c.catalog(t.Context())
			require.NoError(t, err)
		}
		return f.requests[api.RouteVolumes].Load() - before
	}
	assert.EqualValues(t, 2, listings(), "a run that applies has no refresh")
	for token := range f.displays.Range {
		assert.Empty(t, token)
	}

	state := refresh(t, c, volumes{}, "vg/data0")
	assert.Zero(t, listings())

	a := &adapter[volume]{kind: volumes{}, cluster: c}
	a.Delete(t.Context(), resource.DeleteRequest{State: state}, &resource.DeleteResponse{})
	assert.EqualValues(t, 2, listings())
	refresh(t, c, volumes{}, "vg/data0")
	assert.EqualValues(t, 2, listings())
}

func TestListingSharesNoFailure(t *testing.T) {
	var l listing[int]
	failure := errors.New("timeout")
	_, err := l.get(t.Context(), func() (int, error) {
		impatient, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := l.get(impatient, func() (int, error) { return 1, nil })
		assert.ErrorIs(t, err, context.Canceled)
		return 0, failure
	})
	require.ErrorIs(t, err, failure)

	answer, err := l.get(t.Context(), func() (int, error) { return 2, nil })
	require.NoError(t, err)
	assert.Equal(t, 2, answer)
}
