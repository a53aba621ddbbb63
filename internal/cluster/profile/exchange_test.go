package profile

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/libvirt/platform"
)

// pair is a cluster of the hosts a and b.
type pair struct {
	t     *testing.T
	hosts map[string]*host
	now   time.Duration

	mu    sync.Mutex
	calls int
}

type host struct {
	*Exchange
	root   string
	copies []lookup.Copy
	unread error
	isOld  bool // it has release 0.6.0
}

// noRoute is the answer of a daemon that lacks a call.
type noRoute struct{}

func (noRoute) Error() string { return "no route" }
func (noRoute) Answered()     {}

func newPair(t *testing.T) (_ *pair, a, b *host) {
	t.Helper()
	c := &pair{t: t, hosts: map[string]*host{"a": {root: t.TempDir()}, "b": {root: t.TempDir()}}}
	c.restart("a")
	c.restart("b")
	return c, c.hosts["a"], c.hosts["b"]
}

// restart gives a host a new daemon.
func (c *pair) restart(name string) {
	h := c.hosts[name]
	h.Exchange = &Exchange{
		Host: name, Store: In(h.root), Uptime: func() time.Duration { return c.now }, Received: func(string, Profile) {},
		LiveHosts: func(context.Context, ...string) ([]string, error) { return []string{"a", "b"}, nil },
		Peers: api.CallerFunc(func(ctx context.Context, to, path string, in, out any) error {
			return c.call(ctx, name, to, path, in, out)
		}),
		Local: Local{
			Root:       h.root,
			Copies:     func() ([]lookup.Copy, error) { return h.copies, h.unread },
			BackupDirs: func() ([]string, error) { return []string{"/srv/" + name}, nil },
			Registered: func() map[string]bool { return map[string]bool{"registered": true} },
			Watchdog:   func() Watchdog { return Watchdog{Seconds: 60} },
			QEMU:       func() platform.QEMU { return 10_000_000 },
		},
	}
}

func (c *pair) call(ctx context.Context, from, to, path string, in, out any) error {
	c.mu.Lock()
	c.calls++
	c.mu.Unlock()
	body, _ := encode(in)
	for _, route := range c.hosts[to].PeerRoutes() {
		isLacking := c.hosts[to].isOld && route.Feature == api.FeatureHostFailures
		if route.Path != path || isLacking {
			continue
		}
		answer, err := route.Handle(ctx, from, func(q any) error { return json.Unmarshal(body, q) })
		if err != nil {
			return err
		}
		data, _ := encode(answer)
		return json.Unmarshal(data, out)
	}
	return api.WrapError(api.KindNotFound, "no route", noRoute{})
}

// pass lets a minute go by.
func (c *pair) pass(hosts ...*host) {
	c.now += time.Minute
	for _, h := range hosts {
		h.Pass(c.t.Context())
	}
}

func (h *host) define(uuid string) {
	disks := []lookup.Disk{{Layers: []string{"vg/" + uuid}}}
	h.copies = append(h.copies, lookup.Copy{Name: uuid, UUID: uuid, Defined: true, Saved: true, Disks: disks})
}

func (h *host) put(t *testing.T, path, content string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(h.root+path), 0o700))
	require.NoError(t, os.WriteFile(h.root+path, []byte(content), 0o600))
}

func TestProfileIsKeptThroughARestart(t *testing.T) {
	c, a, b := newPair(t)
	a.define("registered")
	a.define("plain")
	a.put(t, secretDir+"/1.xml", "<secret private='yes'><usage type='volume'><volume>key</volume></usage></secret>")
	a.put(t, secretDir+"/1.base64", "dG9wc2VjcmV0")
	a.put(t, secretDir+"/empty.xml", "<secret/>")
	a.put(t, filterDir+"/web.xml", "<filter/>")
	a.put(t, networkDir+"/lan.xml", "<network/>")
	c.pass(a)
	c.restart("b")

	kept, found := b.Store.Profile("a")
	require.True(t, found)
	assert.Equal(t, Profile{
		Version: 1, Watchdog: Watchdog{Seconds: 60}, QEMU: 10_000_000, Saved: []string{"registered", "plain"}, BackupDirs: []string{"/srv/a"},
		Secrets: []Secret{{Secret: objects.Secret{UUID: "1", UsageType: "volume", Usage: "key", Private: true, HasValue: true}}},
		Filters: []string{"web"}, Networks: []string{"lan"},
		Guests: []volume.ReportedGuest{{Name: "plain", UUID: "plain", Volumes: []string{"vg/plain"}}},
	}, kept)
	_, found = a.Store.Profile("b")
	assert.True(t, found, "one call informs both hosts")
}

func TestIdleHostsSendAndWriteNothing(t *testing.T) {
	c, a, b := newPair(t)
	c.pass(a, b)
	before, err := os.Stat(b.Store.file("a").Path)
	require.NoError(t, err)

	c.calls = 0
	c.pass(a, b)
	assert.Zero(t, c.calls)
	c.restart("a")
	c.pass(a, b)
	after, err := os.Stat(b.Store.file("a").Path)
	require.NoError(t, err)
	assert.True(t, os.SameFile(before, after))
}

func TestDamagedProfileIsMissingUntilTheNextExchange(t *testing.T) {
	for _, content := range []string{"{", `{"version":1,"profile":{"version":1,"secrets":7}}`, `{"version":1,"profile":{"version":2}}`} {
		c, a, b := newPair(t)
		c.pass(a, b)
		b.put(t, "/reported/a.json", content)
		_, found := b.Store.Profile("a")
		assert.False(t, found, content)

		c.restart("b")
		c.pass(b)
		_, found = b.Store.Profile("a")
		assert.True(t, found, content)
	}
}

func TestOversizedProfileIsMissingAndKeepsTheGuests(t *testing.T) {
	c, a, b := newPair(t)
	a.define("plain")
	c.pass(a)
	a.define(strings.Repeat("x", MaxSize/3))
	c.pass(a)

	_, found := b.Store.Profile("a")
	assert.False(t, found)
	guests, err := b.Store.Guests("a")
	require.NoError(t, err)
	assert.Len(t, guests, 1)
}

func TestUnreadableDefinitionsKeepTheLastKnownGuests(t *testing.T) {
	c, a, b := newPair(t)
	a.define("plain")
	c.pass(a)
	a.copies = nil
	a.unread = errors.New("input/output error")
	c.restart("a")
	c.pass(a)

	kept, _ := b.Store.Profile("a")
	assert.False(t, kept.Has(PartGuests))
	guests, err := b.Store.Guests("a")
	require.NoError(t, err)
	assert.Len(t, guests, 1)
}

func TestOvertakenProfileIsIgnored(t *testing.T) {
	c, a, b := newPair(t)
	earlier := a.current(t.Context())
	a.define("plain")
	c.pass(a)
	require.NoError(t, a.exchange(t.Context(), "b", earlier, false))
	kept, _ := b.Store.Profile("a")
	assert.Len(t, kept.Guests, 1)
}

func TestPreviousReleaseGetsAndSendsReports(t *testing.T) {
	c, a, b := newPair(t)
	b.isOld = true
	a.define("registered")
	c.pass(a)
	text, err := os.ReadFile(b.Store.file("a").Path)
	require.NoError(t, err)
	assert.JSONEq(t, `{"version":1,"guests":[{"name":"registered","uuid":"registered","volumes":["vg/registered"]}]}`, string(text))
	users, err := b.Store.Users()
	require.NoError(t, err)
	assert.Equal(t, map[string][]User{"vg/registered": {{Host: "a", Name: "registered", UUID: "registered"}}}, users)

	c.calls = 0
	c.pass(a)
	assert.Zero(t, c.calls)
	require.ErrorIs(t, a.Fetch(t.Context(), "b"), ErrUnpublished)

	b.isOld = false
	c.pass(b)
	a.put(t, filterDir+"/web.xml", "<filter/>")
	c.pass(a)
	kept, _ := b.Store.Profile("a")
	assert.Equal(t, []string{"web"}, kept.Filters, "after its upgrade, it gets changes that no report has")
}
