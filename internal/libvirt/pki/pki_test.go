package pki

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type fixture struct {
	Host
	t   *testing.T
	set Set
}

func newSet(t *testing.T, name string) Set {
	authority, err := NewAuthority(name)
	require.NoError(t, err)
	own, err := authority.Issue(name, time.Now().AddDate(1, 0, 0))
	require.NoError(t, err)
	return Set{Authorities: [][]byte{authority.Certificate}, Own: own}
}

func newFixture(t *testing.T) fixture {
	return fixture{Host: Host{Root: t.TempDir(), BootID: "boot"}, t: t, set: newSet(t, "kvm-a")}
}

func (f fixture) write(file string, content []byte) {
	require.NoError(f.t, os.MkdirAll(filepath.Dir(f.path(file)), 0o755))
	_ = os.Remove(f.path(file))
	require.NoError(f.t, os.WriteFile(f.path(file), content, 0o644))
}

func (f fixture) startLibvirt(pid string) {
	f.write("/run/libvirtd.pid", []byte(pid))
	f.write("/proc/"+pid+"/comm", []byte("libvirtd\n"))
}

// administer installs an administrator's certificates for some roles.
func (f fixture) administer(dir string, roles ...string) {
	set := newSet(f.t, "kvm-a.example.org")
	f.write(dir+"/ca-cert.pem", encode("CERTIFICATE", set.Authorities...))
	for _, role := range roles {
		key := encode("EC PRIVATE KEY", set.Own.Key)
		f.write(dir+"/"+role+"-cert.pem", slices.Concat(encode("CERTIFICATE", set.Own.Certificate), key))
		f.write(dir+"/"+role+"-key.pem", key)
	}
}

func (f fixture) files(dir string) map[string]string {
	names, _ := filepath.Glob(f.path(dir, "*.pem"))
	all := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		require.NoError(f.t, err)
		all[filepath.Base(name)] = string(text)
	}
	return all
}

func (f fixture) install() Installed {
	f.t.Helper()
	require.NoError(f.t, f.Install(f.set))
	installed, err := f.Inspect()
	require.NoError(f.t, err)
	require.NoError(f.t, installed.Check(time.Now()))
	return installed
}

func TestOwnDirectory(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	f := newFixture(t)
	installed := f.install()
	assert.True(t, installed.Managed)
	assert.Equal(t, Link, installed.Dir)
	assert.Empty(t, f.files(DefaultDir), "consoles would use them")
	for file, mode := range map[string]os.FileMode{
		DefaultDir: 0o755, OwnDir: 0o755, Link + "/ca-cert.pem": 0o644, Link + "/server-key.pem": 0o440,
	} {
		have, err := accessOf(f.path(file))
		require.NoError(t, err)
		assert.Equal(t, mode, have.mode, file)
	}
	require.NoError(t, installed.Check(time.Unix(60, 0)), "a clock that has lost its time")

	before, err := os.Stat(f.path(OwnDir, serverFile))
	require.NoError(t, err)
	f.write(OwnDir+"/client-cert.pem", nil)
	require.NoError(t, os.Remove(f.path(OwnDir, authoritiesFile)))
	f.install()
	after, err := os.Stat(f.path(OwnDir, serverFile))
	require.NoError(t, err)
	assert.True(t, os.SameFile(before, after), "only what differs is written")
}

func TestOlderLibvirtGetsCopiesUntilItRestarts(t *testing.T) {
	f := newFixture(t)
	f.startLibvirt("10")
	assert.Equal(t, DefaultDir, f.install().Dir)
	assert.Equal(t, f.files(OwnDir), f.files(DefaultDir))
	f.startLibvirt("11")
	assert.Equal(t, Link, f.install().Dir)
	assert.Empty(t, f.files(DefaultDir))
}

func TestDefaultDirectoryOfOthersIsLeftAlone(t *testing.T) {
	conf := func(text string) func(fixture) {
		return func(f fixture) { f.write("/etc/libvirt/qemu.conf", []byte(text)) }
	}
	for name, prepare := range map[string]func(fixture){
		"certificate of a console": func(f fixture) { f.administer(DefaultDir, "server") },
		"authority of a client":    func(f fixture) { f.administer(DefaultDir) },
		"VNC":                      conf("#vnc_tls = 0\nvnc_tls = 1\n"),
		"SPICE":                    conf(" spice_tls=1 # yes"),
		"character devices":        conf("chardev_tls = 1"),
		"elsewhere":                conf(`default_tls_x509_cert_dir = "/srv/my pki"`),
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			prepare(f)
			before := f.files(DefaultDir)
			f.startLibvirt("10")
			require.NoError(t, f.Install(f.set))
			_, err := f.Inspect()
			require.Equal(t, &RestartError{Daemon: "libvirtd"}, err)

			f.startLibvirt("11")
			assert.True(t, f.install().Managed)
			assert.Equal(t, before, f.files(DefaultDir))
		})
	}
}

func TestAdministratorsCertificatesPrevail(t *testing.T) {
	for _, dir := range []string{DefaultDir, Link, "/srv/my pki"} {
		for _, isLater := range []bool{false, true} {
			f := newFixture(t)
			if isLater {
				f.install()
			}
			if dir == "/srv/my pki" {
				f.write("/etc/libvirt/qemu.conf", []byte(`migrate_tls_x509_cert_dir = "/srv/my pki/"`))
			}
			f.administer(dir, "server", "client")
			before := f.files(dir)

			installed := f.install()
			assert.False(t, installed.Managed, dir)
			assert.Equal(t, dir, installed.Dir)
			assert.Equal(t, before, f.files(dir))
			assert.Len(t, installed.Server, 1, "the key in the file must not be shown to other hosts")
			name, err := installed.Server.Name("kvm-a")
			require.NoError(t, err)
			assert.Equal(t, "kvm-a.example.org", name)
			if dir == DefaultDir && isLater {
				assert.Equal(t, before, f.files(Link), "a running libvirt uses the link")
			}
		}
	}
}

func TestEditedFileIsNotReplaced(t *testing.T) {
	f := newFixture(t)
	f.startLibvirt("10")
	f.install()
	edited := f.files(DefaultDir)[authoritiesFile] + string(encode("CERTIFICATE", newSet(t, "other").Authorities...))
	f.write(DefaultDir+"/"+authoritiesFile, []byte(edited))
	require.NoError(t, f.Install(f.set))
	assert.Equal(t, map[string]string{authoritiesFile: edited}, f.files(DefaultDir))
}

func TestUnusableCertificates(t *testing.T) {
	f := newFixture(t)
	f.administer(DefaultDir, "server", "client")
	installed := f.install()
	require.ErrorContains(t, installed.Check(time.Now().AddDate(2, 0, 0)), "server-cert.pem is not accepted")
	stranger := Chain{f.set.Own.Certificate}
	require.ErrorContains(t, installed.Accepts(stranger, stranger, time.Now()), "unknown authority")
	require.Error(t, installed.Accepts(installed.Server, nil, time.Now()))
	require.Error(t, CheckAuthority(f.set.Own.Certificate))

	f.write(DefaultDir+"/client-key.pem", encode("EC PRIVATE KEY", f.set.Own.Key))
	_, err := f.Inspect()
	require.ErrorContains(t, err, "client-key.pem is not the key of")
	require.NoError(t, os.Remove(f.path(DefaultDir, serverKeyFile)))
	_, err = f.Inspect()
	require.ErrorContains(t, err, "/etc/pki/qemu/server-key.pem is missing")
}
