package server

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Each row of the access table follows from what its request does; who adds one that does not names it here.
func TestAccessTable(t *testing.T) {
	odd := map[string]Access{
		"GET /v1/version":       AccessAny,
		"GET /v1/check":         AccessWrite, // it starts a dozen programs and calls all hosts
		"GET /v1/check/alarms":  AccessWrite,
		"GET /v1/backups":       AccessWrite, // it reads directories that the caller names
		"POST /v1/hook":         AccessRoot,  // libvirt's
		"POST /v1/report":       AccessRoot,  // it shows the system's logs
		"POST /v1/vgs/recovery": AccessRoot,  // it reads the devices that the caller names
		"POST /v1/hosts/fenced": AccessRoot,  // nothing can prove it

		"GET /v1/log":              AccessHistory,
		"GET /v1/audit":            AccessHistory,
		"GET /v1/commands":         AccessHistory,
		"GET /v1/commands/{id}":    AccessHistory,
		"GET /v1/cluster/commands": AccessHistory,
		"GET /v1/events":           AccessHistory,
		"GET /v1/hooks":            AccessHistory,
		"GET /v1/handoff":          AccessHistory,

		"GET /v1/notify":         AccessWrite, // it shows addresses
		"POST /v1/notify/set":    AccessRoot,  // the daemon connects to what the caller names
		"POST /v1/notify/delete": AccessRoot,
		"POST /v1/notify/test":   AccessRoot,

		"GET /v1/backup/remotes":      AccessWrite,
		"POST /v1/backup/remotes/set": AccessRoot, // rclone can run programs

		"POST /v1/backup/files/open":    AccessRoot, // they reveal the files of any guest
		"POST /v1/backup/files/list":    AccessRoot,
		"POST /v1/backup/files/extract": AccessRoot,
		"POST /v1/backup/files/check":   AccessRoot,
		"POST /v1/backup/files/close":   AccessRoot,
	}
	s := New(Options{PeerRoutes: new(echoPeer).options().PeerRoutes, Locks: &fakeLocks{}, Commands: &fakeCommands{}, Checker: &fakeChecker{}})
	routes := s.routes()
	require.Greater(t, len(routes), 40)
	for _, r := range routes {
		method, path, _ := strings.Cut(r.pattern, " ")
		want, isOdd := odd[r.pattern]
		delete(odd, r.pattern)
		switch {
		case isOdd:
		case strings.HasPrefix(path, "/v1/peer/"):
			want = AccessPeer
		case method == "GET":
			want = AccessRead
		default:
			want = AccessWrite
		}
		assert.Equal(t, want, r.access, r.pattern)
	}
	assert.Empty(t, odd, "no such route")
}
