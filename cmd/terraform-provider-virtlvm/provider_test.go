package main

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

// daemon serves fixed answers by path, and returns its address.
func daemon(t *testing.T, answers map[string]any) string {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	answers[api.RouteVersion] = api.Version{Features: api.Features()}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = api.NewError(api.KindNotFound, "it is missing")
		for _, key := range []string{r.URL.Path, r.URL.RequestURI()} {
			if answers[key] != nil {
				answer = answers[key]
			}
		}
		if handler, ok := answer.(func(*http.Request) any); ok {
			answer = handler(r)
		}
		if e, failed := answer.(*api.Error); failed {
			w.WriteHeader(e.Kind.HTTPStatus())
		}
		assert.NoError(t, json.NewEncoder(w).Encode(answer))
	}))
	server.Listener = l
	server.Start()
	t.Cleanup(server.Close)
	return "unix://" + socket
}

func clusterOf(t *testing.T, dir string, hosts ...string) *cluster {
	conn, err := client.NewCluster(hosts, "")
	require.NoError(t, err)
	return newCluster(conn, &notes{dir: dir, hosts: hosts})
}

func TestSchemasAreValid(t *testing.T) {
	resp, err := providerserver.NewProtocol6(&virtlvm{})().GetProviderSchema(t.Context(), &tfprotov6.GetProviderSchemaRequest{})
	require.NoError(t, err)
	assert.Empty(t, resp.Diagnostics)
	assert.Len(t, resp.ResourceSchemas, 4)
}

func TestOnlyCertaintyMeansDeleted(t *testing.T) {
	const down = "unix:///nonexistent"
	find := func(hosts ...string) error {
		_, err := clusterOf(t, "", hosts...).findGuest(t.Context(), "uuid")
		return err
	}
	listing := func(all api.ClusterGuests) string { return daemon(t, map[string]any{api.RouteClusterGuests: all}) }
	require.NoError(t, find(down, listing(api.ClusterGuests{Guests: []api.ClusterGuest{{UUID: "uuid"}}, Unreachable: []string{"kvm-a"}})))
	require.ErrorIs(t, find(down, listing(api.ClusterGuests{})), errGone)
	require.ErrorContains(t, find(listing(api.ClusterGuests{Unreachable: []string{"kvm-a"}})), "kvm-a did not answer")
	require.ErrorContains(t, find(down), "cannot be reached")
}

func TestMovedVolumeNeedsProof(t *testing.T) {
	locate := func(all []api.Volume, oldVG any) (string, error) {
		c := clusterOf(t, "", daemon(t, map[string]any{api.RouteVolumes: all, api.RouteVolumes + "?vg=old": oldVG}))
		found, err := volume{ID: types.StringValue("old/data"), UUID: types.StringValue("1")}.find(t.Context(), c)
		return found.newest().Name, err
	}
	none := []api.Volume{}
	name, err := locate([]api.Volume{{Name: "new/data", Tags: []string{model.TagCopyOf + "1"}, Disk: api.DiskIdentity{ID: "2"}}}, none)
	require.NoError(t, err)
	assert.Equal(t, "new/data", name)
	_, err = locate([]api.Volume{{Name: "new/data"}}, none)
	require.ErrorContains(t, err, "cannot tell whether new/data")
	_, err = locate(none, api.NewError(api.KindNotFound, "volume group old was not found"))
	require.ErrorContains(t, err, "volume group old")
	_, err = locate(none, none)
	require.ErrorIs(t, err, errGone)
}

func TestCreationResumesOnlyItsOwn(t *testing.T) {
	var mu sync.Mutex
	byKey, existing := map[string]string{}, ""
	address := daemon(t, map[string]any{api.RouteCommands: func(r *http.Request) any {
		mu.Lock()
		defer mu.Unlock()
		key := r.Header.Get(api.HeaderIdempotencyKey)
		if byKey[key] == "" {
			existing = fmt.Sprint("uuid", len(byKey))
			byKey[key] = existing
		}
		return api.Command{Finished: time.Now(), Answer: fmt.Appendf(nil, `{"uuid": %q}`, byKey[key])}
	}})
	notes := t.TempDir()
	create := func(c *cluster) (string, error) {
		return c.create(t.Context(), newRequest(api.KindGuestCreate, nil), "web", func() (string, error) {
			mu.Lock()
			defer mu.Unlock()
			return existing, nil
		})
	}
	interrupted := clusterOf(t, notes, address)
	first, err := create(interrupted)
	require.NoError(t, err)
	_, err = create(interrupted)
	require.ErrorContains(t, err, "two resources")

	staging := clusterOf(t, notes, address)
	staging.notes.workspace = "staging"
	_, err = create(staging)
	require.ErrorContains(t, err, "already exists; import it")

	again, err := create(clusterOf(t, notes, address))
	require.NoError(t, err)
	assert.Equal(t, first, again)
	interrupted.notes.close()
	_, err = create(clusterOf(t, notes, address))
	require.ErrorContains(t, err, "already exists; import it")
	assert.Len(t, byKey, 1)
}

func TestInterfacesKeepTheirAddresses(t *testing.T) {
	present := []api.GuestInterface{{MAC: "a", Network: "lan", Model: "virtio"}, {MAC: "b", Network: "dmz", Model: "e1000", VLAN: 5}}
	on := func(network string, vlan int) nic {
		return nic{Network: types.StringValue(network), VLAN: number(types.Int64Null(), vlan), Trunk: types.SetNull(types.Int64Type)}
	}
	apply := func(wanted ...nic) (a api.GuestSetArgs, changes []api.GuestSetArgs) {
		planned := planInterfaces(listOf(nicType(), wanted), readInterfaces(nil, present), nil)
		_, changes = changeInterfaces(nil, elements[nic](planned), present, &a)
		return a, changes
	}
	a, changes := apply(on("dmz", 5))
	assert.Equal(t, api.GuestSetArgs{RemoveNetworks: []string{"a"}}, a)
	assert.Empty(t, changes)

	a, changes = apply(on("new", 0), on("lan", 0), on("dmz", 5))
	assert.Regexp(t, `^\[new,mac=52:54:00:\S+]$`, fmt.Sprint(a.AddNetworks))
	assert.Empty(t, changes)

	a, changes = apply(on("lan", 0), on("dmz", 0))
	assert.Zero(t, a)
	assert.Equal(t, []api.GuestSetArgs{{Interface: "b", Network: "dmz,model=e1000,vlan=none,trunk=none,portgroup=none"}}, changes)
}

func TestUntouchedInterfaceKeepsItsAddress(t *testing.T) {
	present := []api.GuestInterface{{MAC: "a", Network: "lan"}, {MAC: "b", Network: "dmz"}, {MAC: "c", Network: "lan"}}
	on := func(network, mac string) nic {
		return nic{Network: types.StringValue(network), MAC: text(types.StringNull(), mac)}
	}
	lan, dmz := on("lan", ""), on("dmz", "")
	assert.Equal(t, []int{-1, 1, 2}, pair([]nic{on("lan", "x"), dmz, lan}, present, nil, true))
	assert.Equal(t, []int{0, 1, 2}, pair([]nic{dmz, dmz, lan}, present, nil, true))
	assert.Equal(t, []int{1, 2}, pair([]nic{dmz, lan}, present, nil, true))
	assert.Equal(t, []int{2}, pair([]nic{lan}, present, []string{"a"}, true))
	assert.Equal(t, []int{0, 1, 2}, pair([]nic{lan, dmz, lan}, present, []string{"a"}, true))
	assert.Equal(t, []int{2, 0}, pair([]nic{lan, on("lan", "a")}, present, nil, true))
}

func TestSizesKeepTheirSpelling(t *testing.T) {
	for prior, want := range map[string]string{"2048M": "2048M", "2 GiB": "2 GiB", "2046M": "2046M", "1G": "2G", "3G": "2G"} {
		assert.Equal(t, want, sizeText(types.StringValue(prior), 2<<30, extentSize).ValueString())
	}
	for _, invalid := range []string{"", "20", "+1G", "1GB", "big"} {
		_, err := parseSize(invalid)
		assert.Error(t, err, invalid)
	}
}

func TestReplacements(t *testing.T) {
	replaced := func(prior, next guest, imported bool) []string {
		return history{Imported: imported}.changed(prior.creationArgs(), next.creationArgs(), map[string]string{"tpm": "false"})
	}
	image := func(name string) guest { return guest{Image: types.StringValue(name)} }
	assert.Equal(t, []string{"image"}, replaced(image("vg/a"), image("vg/b"), true))
	assert.Empty(t, replaced(image("vg/a"), image("other/a"), false))
	assert.Empty(t, replaced(image("vg/a"), guest{}, false))
	assert.Empty(t, replaced(guest{}, image("vg/a"), true))
	assert.Equal(t, []string{"uefi"}, replaced(guest{}, guest{UEFI: types.BoolValue(true), TPM: types.BoolValue(false)}, false))

	var h history
	guests{}.remember(&h, image("vg/a"), guest{})
	assert.Empty(t, h.changed(guest{}.creationArgs(), image("vg/a").creationArgs(), nil))
	assert.NotEmpty(t, h.changed(guest{}.creationArgs(), image("vg/b").creationArgs(), nil))
}
