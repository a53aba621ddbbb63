package cli

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

const (
	vm1UUID = "5f0c7b8e-3f0e-4a52-9c0b-2f6d1a7e9b41"
	webUUID = "00000000-0000-0000-0000-000000000002"
	vgUUID  = "gggggg-gggg-gggg-gggg-gggg-gggg-gggggg"
	lvUUID  = "vvvvvv-vvvv-vvvv-vvvv-vvvv-vvvv-vvvvvv"
)

// fakeCluster serves the hosts kvm-a and kvm-b at VIRTLVM_SOCKET.
type fakeCluster struct {
	mu        sync.Mutex
	responses map[string]any
	last      string // the most recent request
}

func newFakeCluster(t *testing.T) *fakeCluster {
	t.Helper()
	long := strings.Repeat("a long explanation ", 9) + "END"
	volume := api.Volume{Name: "vg/my-disk", UUID: lvUUID, Size: 3 << 30, VirtualSize: 3 << 30, Note: long}
	volume.Purpose, volume.Guest, volume.Target = api.PurposeDisk, "vm1", "vda"
	drive := api.GuestDrive{Target: "vda", Device: "disk", Source: volume.Name, Size: volume.Size}
	done := api.Command{ID: 7, State: "COMPLETED", Created: noon, Finished: noon, Outcome: long}
	f := &fakeCluster{responses: map[string]any{
		api.RouteStatus: api.Status{
			VGs:    []api.VG{{Name: "vg", UUID: vgUUID, InScope: true}, {Name: "root"}},
			Alarms: []api.Alarm{{Kind: "problem", Title: long}},
		},
		api.RoutePeers:   api.Peers{Host: "kvm-a", Peers: []api.Peer{{Name: "kvm-b"}}},
		api.RouteHosts:   []api.Host{{Name: "kvm-a", HostID: 1, Self: true}, {Name: "kvm-b", HostID: 2, Problem: long}},
		api.RouteVolume:  volume,
		api.RouteVolumes: []api.Volume{volume, {Name: "vg/data"}},
		api.RouteLocks:   []api.Lock{{Volume: volume.Name, Problem: long}},
		api.RouteGuests:  []api.Guest{{Name: "vm1", State: "running", CannotMigrate: []string{long}, Volumes: []api.GuestDisk{{Volume: volume.Name}}}},
		api.RouteGuestDirectory: api.GuestDirectory{Host: "kvm-a", Guests: []api.GuestEntry{
			{Name: "vm1", UUID: vm1UUID, Host: "kvm-a", ID: 3, State: "running", Tags: []string{"web"}},
			{Name: "web", UUID: webUUID, Host: "kvm-b", ID: 3, State: "running"},
			{Name: "$(touch file) x", Host: "kvm-a", ID: 100, State: "running"},
			{Name: "100", Host: "kvm-b", State: api.GuestShutOff},
		}},
		api.RouteCheck: []api.CheckReport{{Results: []api.CheckResult{
			{Group: "LVM", Title: "locking", State: api.CheckFail, Detail: long, Fix: long},
		}}},
		api.RouteClusterGuests: api.ClusterGuests{Host: "kvm-a", Guests: []api.ClusterGuest{
			{Name: "vm1", UUID: vm1UUID, Host: "kvm-a", State: "running", Tags: []string{"web"}},
			{Name: "web", UUID: webUUID, State: api.GuestShutOff, Tags: []string{"web", "old"}},
		}},
		api.RouteGuestResources: []api.GuestResources{
			{Name: "vm1", UUID: vm1UUID, CPUs: 2, Memory: 2 << 30, Drives: []api.GuestDrive{drive}},
		},
		api.RouteVersion:           api.Version{Features: api.Features()},
		api.RouteGuestDisk:         drive,
		api.RouteSnapshots:         []api.GuestSnapshot{{Guest: "vm1", Name: "before", Created: noon}},
		api.RouteCommands:          []api.Command{done},
		api.RouteCommands + "/run": done,
		api.RouteCommands + "/7":   done,
		api.RouteActivate:          done,
		api.RouteDeactivate:        done,
	}}
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.last = fmt.Sprintf("%s %s %s", r.Method, r.URL, body)
		status, response := http.StatusOK, f.responses[file(r)]
		if refusal, ok := response.(*api.Error); ok {
			status = refusal.Kind.HTTPStatus()
		}
		assert.NoError(t, send(w, status, response))
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	t.Setenv(socketVariable, socket)
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	return f
}

func (f *fakeCluster) respond(route string, response any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.responses[route] = response
}

// lastRequest returns the most recent request once.
func (f *fakeCluster) lastRequest() (request string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	request, f.last = f.last, ""
	return request
}

// execute runs a command line and returns its exit code and combined output.
func execute(command string) (int, string) {
	var out strings.Builder
	code := Main(strings.Fields("virtlvm "+command), &out, &out)
	return code, out.String()
}

func succeed(t *testing.T, command string) string {
	t.Helper()
	code, out := execute(command)
	require.Zero(t, code, "%s: %s", command, out)
	return out
}
