package growth

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"sync"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/test/cluster"
)

// traffic is a network that counts the bytes of the answers.
type traffic struct {
	cluster.Net
	mu      sync.Mutex
	total   int
	largest map[string]int // by path
}

func (s site) countTraffic() *traffic {
	t := &traffic{Net: s.sim.Cluster.Direct(), largest: map[string]int{}}
	s.sim.Cluster.Net.Set(t)
	return t
}

func (t *traffic) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	answer, err := t.Net.Call(ctx, from, to, path, body)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total += len(answer)
	t.largest[path] = max(t.largest[path], len(answer))
	return answer, err
}

// take returns the bytes since the last call.
func (t *traffic) take() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	total := t.total
	t.total = 0
	return total
}

// watchOpens returns a function that lists the files that have been opened since its last call. files has their descriptions, by path.
func (s site) watchOpens(files map[string]string) func() []string {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	require.NoError(s, err)
	s.Cleanup(func() { _ = unix.Close(fd) })
	watched := map[uint32]string{}
	for path, description := range files {
		watch, err := unix.InotifyAddWatch(fd, path, unix.IN_OPEN)
		require.NoError(s, err, path)
		watched[uint32(watch)] = description
	}
	return func() (opened []string) {
		event := make([]byte, unix.SizeofInotifyEvent) // that of a file has no name
		for {
			if _, err := unix.Read(fd, event); err != nil {
				require.ErrorIs(s, err, unix.EAGAIN)
				return opened
			}
			opened = append(opened, watched[binary.NativeEndian.Uint32(event)])
		}
	}
}

// filesOf returns the definitions of some guests on all hosts, and the data of their first disks and their records.
func (s site) filesOf(guests []string) map[string]string {
	files := map[string]string{}
	for _, name := range guests {
		for _, h := range s.sim.Cluster.Hosts {
			files[filepath.Join(h.Dir, "etc/libvirt/qemu", name+".xml")] = "definition of " + name + " on " + h.Name
		}
		entry, isRegistered := s.sim.A.Node().Registry.Lookup(name)
		require.True(s, isRegistered, name)
		for _, lv := range []string{name + "-vda", entry.Volume.LV} {
			v, err := s.sim.Cluster.SAN.Volume("vg_san", lv)
			require.NoError(s, err)
			files[v.Data] = "volume " + lv
		}
	}
	return files
}

// get sends a request to the API of kvm-a, and returns the status. It decodes a successful answer, unless that is nil.
func (s site) get(path string, answer any) int {
	s.Helper()
	dial := s.sim.ServeUser(s.sim.A.Node().ServerOptions(), 0)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://virtlvmd"+path, nil)
	require.NoError(s, err)
	response, err := transport.RoundTrip(request)
	require.NoError(s, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(s, err)
	if answer != nil && response.StatusCode == http.StatusOK {
		require.NoError(s, json.Unmarshal(body, answer))
	}
	return response.StatusCode
}
