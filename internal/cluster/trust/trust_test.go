package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/libvirt/pki"
)

// site is some hosts whose clocks, boots and removals a test controls.
type site struct {
	t       *testing.T
	hosts   map[string]*machine
	removed string
	wire    sync.Map // the requests and answers
}

type machine struct {
	*Keeper
	site   *site
	name   string
	root   string
	boots  int
	skew   time.Duration
	uptime time.Duration
	off    bool // migration.tls
}

func newSite(t *testing.T) (s *site, a, b *machine) {
	s = &site{t: t, hosts: map[string]*machine{}}
	return s, s.install("kvm-a"), s.install("kvm-b")
}

func (s *site) install(name string) *machine {
	m := &machine{site: s, name: name, root: s.t.TempDir()}
	m.boot()
	s.hosts[name] = m
	return m
}

func (m *machine) boot() {
	m.boots++
	m.restart()
}

func (m *machine) restart() {
	m.Keeper = New(Options{
		Host: m.name, Files: pki.Host{Root: m.root, BootID: fmt.Sprint(m.boots)}, StateDir: m.root + "/state",
		Enabled: func() bool { return !m.off },
		Removed: func(host string) bool { return host == m.site.removed },
		Peers:   api.CallerFunc(m.call),
		Now:     func() time.Time { return time.Now().Add(m.skew) },
		Uptime:  func() time.Duration { return m.uptime },
	})
}

func (m *machine) call(ctx context.Context, host, _ string, in, out any) error {
	other := m.site.hosts[host]
	request, _ := json.Marshal(in)
	result, err := other.PeerRoute().Handle(ctx, m.name, func(q any) error { return json.Unmarshal(request, q) })
	if err != nil {
		return err
	}
	reply, _ := json.Marshal(result)
	m.site.wire.Store(string(request)+string(reply), true)
	return json.Unmarshal(reply, out)
}

// config loads the files as QEMU does.
func (m *machine) config(role string) *tls.Config {
	dir := m.root + pki.Link + "/"
	pair, err := tls.LoadX509KeyPair(dir+role+"-cert.pem", dir+role+"-key.pem")
	require.NoError(m.site.t, err)
	authorities, err := os.ReadFile(dir + "ca-cert.pem")
	require.NoError(m.site.t, err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(authorities)
	return &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, Time: m.Now,
	}
}

// connect makes a handshake with the files of two hosts.
func (m *machine) connect(to *machine) error {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", to.config("server"))
	require.NoError(m.site.t, err)
	defer listener.Close()
	accepted := make(chan error)
	go func() {
		conn, err := listener.Accept()
		if err == nil {
			defer conn.Close()
			err = conn.(*tls.Conn).Handshake()
		}
		accepted <- err
	}()

	conn, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(m.site.t, err)
	defer conn.Close()
	config := m.config("client")
	config.ServerName = to.name
	err = tls.Client(conn, config).Handshake()
	return errors.Join(err, <-accepted)
}

func (m *machine) migrate(to *machine) {
	t := m.site.t
	t.Helper()
	name, err := m.Prepare(t.Context(), to.name)
	require.NoError(t, err)
	require.Equal(t, to.name, name)
	require.NoError(t, m.connect(to))
	require.NoError(t, to.connect(m))
}

func TestPassSufficesAndSendsNoKey(t *testing.T) {
	s, a, b := newSite(t)
	a.Pass(t.Context(), []string{"kvm-b"})
	require.NoError(t, a.connect(b))
	require.NoError(t, b.connect(a))
	assert.Zero(t, a.Status(t.Context()))

	for text := range s.wire.Range {
		for _, key := range [][]byte{a.state.Authority.Key, a.state.Own.Key, b.state.Authority.Key, b.state.Own.Key} {
			assert.NotContains(t, text, base64.StdEncoding.EncodeToString(key))
		}
	}

	b.restart()
	require.NoError(t, b.Refresh())
	require.NoError(t, a.connect(b), "a migration outlives the daemon")
}

func TestRenewalConcernsNoOtherHost(t *testing.T) {
	_, a, b := newSite(t)
	a.migrate(b)
	key := a.state.Own.Key
	a.skew = renewalAge + day
	require.NoError(t, a.Refresh())
	assert.NotEqual(t, key, a.state.Own.Key)
	require.NoError(t, a.connect(b))
}

func TestClocks(t *testing.T) {
	const decade = 3650 * day
	for name, skews := range map[string][2]time.Duration{
		"both were off beyond the expiry": {decade, decade},
		"source ahead":                    {decade, 0},
		"destination ahead":               {0, decade},
		"source in 1970":                  {time.Until(time.Unix(600, 0)), 0},
	} {
		t.Run(name, func(t *testing.T) {
			_, a, b := newSite(t)
			a.migrate(b)
			a.skew, b.skew = skews[0], skews[1]
			a.boot()
			b.boot()
			a.migrate(b)
			assert.Zero(t, a.Status(t.Context()))
			assert.Zero(t, b.Status(t.Context()))
		})
	}
}

func TestTrustEnds(t *testing.T) {
	for name, end := range map[string]func(s *site, a *machine){
		"removal":         func(s *site, _ *machine) { s.removed = "kvm-b" },
		"boot":            func(_ *site, a *machine) { a.boot() },
		"silence":         func(_ *site, a *machine) { a.uptime += 2 * maxSilence },
		"reinstallation":  func(s *site, a *machine) { s.install("kvm-b").migrate(a) },
		"removal, no TLS": func(s *site, a *machine) { s.removed, a.off = "kvm-b", true; a.restart() },
	} {
		t.Run(name, func(t *testing.T) {
			s, a, b := newSite(t)
			a.migrate(b)
			end(s, a)
			require.NoError(t, a.Refresh())
			require.Error(t, b.connect(a))
			require.Error(t, a.connect(b))
		})
	}
}

func TestRemovedHostCannotReturn(t *testing.T) {
	s, a, b := newSite(t)
	a.migrate(b)
	s.removed = "kvm-b"
	_, err := b.Prepare(t.Context(), "kvm-a")
	require.ErrorContains(t, err, "kvm-b was removed")
	_, err = a.Prepare(t.Context(), "kvm-b")
	require.ErrorContains(t, err, "kvm-b was removed")
	require.Error(t, b.connect(a))
	s.removed = ""
	b.migrate(a)
}

func TestInvalidAuthorityIsRefused(t *testing.T) {
	_, a, b := newSite(t)
	a.migrate(b)
	for _, authority := range [][]byte{[]byte("nonsense"), b.state.Own.Certificate} {
		_, err := a.answer(t.Context(), "kvm-b", certificates{Authority: authority})
		require.ErrorContains(t, err, "authority of kvm-b is invalid")
	}
	require.NoError(t, b.connect(a))
}

func TestWithoutTLSFilesAppearOnlyOnRequest(t *testing.T) {
	_, a, b := newSite(t)
	b.off = true
	b.Pass(t.Context(), []string{"kvm-a"})
	assert.Equal(t, Status{Off: true}, b.Status(t.Context()))
	assert.NoDirExists(t, b.root+"/etc")
	a.migrate(b)
}

func TestStateFile(t *testing.T) {
	_, a, b := newSite(t)
	a.migrate(b)
	require.NoError(t, os.WriteFile(b.file.Path, []byte("{"), 0o600))
	b.restart()
	a.migrate(b)

	clone, err := os.ReadFile(a.file.Path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(b.file.Path, clone, 0o600))
	b.restart()
	a.migrate(b)
	assert.NotEqual(t, a.state.Authority.Key, b.state.Authority.Key)

	require.NoError(t, os.WriteFile(b.file.Path, []byte(`{"version":2}`), 0o600))
	b.restart()
	require.ErrorIs(t, b.Refresh(), jsondoc.ErrNewer)
	assert.Contains(t, fmt.Sprint(b.Status(t.Context()).Risks), "newer release")
}

func TestUnwritableStateStopsNoMigration(t *testing.T) {
	_, a, b := newSite(t)
	require.NoError(t, a.Refresh())
	require.NoError(t, os.RemoveAll(a.StateDir))
	require.NoError(t, os.WriteFile(a.StateDir, nil, 0o600))
	a.migrate(b)
	assert.Contains(t, fmt.Sprint(a.Status(t.Context()).Risks), "cannot be updated")
}

func TestStatusShowsWhatAMigrationWouldMeet(t *testing.T) {
	s, a, b := newSite(t)
	a.migrate(b)
	assert.Zero(t, a.Status(t.Context()))

	// kvm-b gets certificates of an administrator, which kvm-a lacks.
	other := s.install("other")
	require.NoError(t, other.Refresh())
	files, err := os.ReadDir(other.root + pki.OwnDir)
	require.NoError(t, err)
	for _, file := range files {
		text, err := os.ReadFile(other.root + pki.OwnDir + "/" + file.Name())
		require.NoError(t, err)
		_, unmarked, _ := strings.Cut(string(text), "\n")
		require.NoError(t, os.WriteFile(b.root+pki.DefaultDir+"/"+file.Name(), []byte(unmarked), 0o600))
	}
	b.Pass(t.Context(), []string{"kvm-a"})
	for _, m := range []*machine{a, b} {
		assert.Contains(t, fmt.Sprint(m.Status(t.Context()).Failures), "rejects the certificates")
	}
	_, err = a.Prepare(t.Context(), "kvm-b")
	require.ErrorContains(t, err, "from one authority")

	b.skew = lifetime - 7*day
	assert.Contains(t, fmt.Sprint(b.Status(t.Context()).Risks), "expires within a month")
	b.skew = lifetime + day
	assert.Contains(t, fmt.Sprint(b.Status(t.Context()).Failures), "expired")
	assert.Equal(t, Status{Unable: []string{"kvm-b"}}, a.Status(t.Context()))
	_, err = a.Prepare(t.Context(), "kvm-b")
	require.ErrorContains(t, err, "on kvm-b, /etc/pki/qemu/server-cert.pem is not accepted")
}
