package pki

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// startLibvirtAt starts libvirt before or after every edit that the test makes.
func (f fixture) startLibvirtAt(pid string, offset time.Duration) {
	f.startLibvirt(pid)
	at := time.Now().Add(offset)
	require.NoError(f.t, os.Chtimes(f.path("/run/libvirtd.pid"), at, at))
}

func TestEditCountsFromTheRestartOfLibvirt(t *testing.T) {
	type use struct {
		dir               string
		managed, verifies bool
	}
	own := use{Link, true, true}
	states := map[string]use{
		"":                                     own,
		"migrate_tls_x509_verify = 0":          {Link, true, false},
		"default_tls_x509_verify = 0":          {Link, true, false},
		`migrate_tls_x509_cert_dir = "/srv/a"`: {"/srv/a", false, true},
		`migrate_tls_x509_cert_dir = "/srv/b"`: {"/srv/b", false, true},
		`default_tls_x509_cert_dir = "/srv/a"`: {"/srv/a", false, true},
		`default_tls_x509_cert_dir = "/srv/b"`: {"/srv/b", false, true},

		"vnc_tls = 1": own, // a link that comes too late would need another restart
	}
	for before, old := range states {
		for after, next := range states {
			for _, isSeenRunning := range []bool{true, false} {
				f := newFixture(t)
				uses := func() use {
					installed := f.install()
					return use{installed.Dir, installed.Managed, installed.VerifiesClients}
				}
				f.administer("/srv/a", "server", "client")
				f.administer("/srv/b", "server", "client")
				f.write(confFile, []byte(before))
				f.install()
				f.startLibvirtAt("10", -time.Hour)
				if isSeenRunning {
					f.install()
				}
				linked := f.files(Link)

				f.write(confFile, []byte(after))
				for range 2 {
					require.Equal(t, old, uses(), "%q to %q", before, after)
				}
				if len(linked) > 0 {
					require.Equal(t, linked, f.files(Link), "%q to %q", before, after)
				}

				f.startLibvirtAt("11", time.Hour)
				require.Equal(t, next, uses(), "%q to %q, restarted", before, after)
			}
		}
	}
}

func TestRemovedDirectoryAsksForTheRestart(t *testing.T) {
	f := newFixture(t)
	f.administer("/srv/a", "server", "client")
	f.write(confFile, []byte("vnc_password = \"secret\"\nmigrate_tls_x509_cert_dir = '/srv/a'\n"))
	f.startLibvirt("10")
	f.install()
	_, note := readMarked(f.path(OwnDir, configurationFile))
	assert.NotContains(t, string(note), "secret")

	require.NoError(t, os.Remove(f.path(confFile)))
	require.NoError(t, os.RemoveAll(f.path("/srv/a")))
	require.NoError(t, f.Install(f.set))
	_, err := f.Inspect()
	require.ErrorAs(t, err, new(*RestartError))
	assert.EqualError(t, err, "libvirtd has not read the present /etc/libvirt/qemu.conf, and with its earlier settings, "+
		"/srv/a/ca-cert.pem is missing")
}
