package packaging

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/pki"
)

// withCertificates returns a host with the files for migrations, including the copies for a libvirt that is older than they are.
func withCertificates(t *testing.T) *host {
	h := newHost(t)
	h.write("run/libvirtd.pid", "10", 0o644)
	h.write("proc/10/comm", "libvirtd\n", 0o644)
	authority, err := pki.NewAuthority("kvm-a")
	require.NoError(t, err)
	own, err := authority.Issue("kvm-a", time.Now().AddDate(1, 0, 0))
	require.NoError(t, err)
	require.NoError(t, pki.Host{Root: h.root}.Install(pki.Set{Authorities: [][]byte{authority.Certificate}, Own: own}))
	return h
}

func TestPurgeTakesOnlyOurCertificates(t *testing.T) {
	h := withCertificates(t)
	edited := h.path("etc/pki/qemu/ca-cert.pem")
	text, err := os.ReadFile(edited)
	require.NoError(t, err)
	h.write("etc/pki/qemu/ca-cert.pem", string(text)+"another authority\n", 0o644)
	h.write("etc/pki/qemu/mine.pem", "mine", 0o644)

	h.do(managers()["deb"].purge)
	left, _ := filepath.Glob(h.path("etc/pki/qemu/*"))
	assert.Equal(t, []string{edited, h.path("etc/pki/qemu/mine.pem")}, left)
	_, err = os.Lstat(h.path(pki.Link))
	assert.ErrorIs(t, err, os.ErrNotExist)
}

func TestPurgeKeepsTheDirectoryThatLibvirtNeeds(t *testing.T) {
	h := withCertificates(t)
	h.write("etc/libvirt/qemu.conf", `migrate_tls_x509_cert_dir = "/etc/pki/libvirt-migrate"`, 0o600)
	h.do(managers()["deb"].purge)
	left, err := os.ReadDir(h.path(pki.Link))
	require.NoError(t, err)
	assert.Empty(t, left)
}
