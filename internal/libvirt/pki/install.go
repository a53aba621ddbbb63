package pki

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/google/renameio/v2"

	"virtlvm/internal/libvirt/lockdriver"
)

// Set is what virtlvm gives to QEMU, in DER.
type Set struct {
	// Authorities begins with that of this host, because QEMU looks for it only among the first 16.
	Authorities [][]byte
	Own         Pair // for both ends of a connection
}

// parameters is the group ffdhe2048 of RFC 7919. Without it, QEMU spends up to seconds on a new group for each migration.
const parameters = `-----BEGIN DH PARAMETERS-----
MIIBCAKCAQEA//////////+t+FRYortKmq/cViAnPTzx2LnFg84tNpWp4TZBFGQz
+8yTnc4kmz75fS/jY2MMddj2gbICrsRhetPfHtXV/WVhJDP1H18GbtCFY2VVPe0a
87VXE15/V8k1mE8McODmi3fipona8+/och3xWKE2rec1MKzKT0g6eXq8CrGCsyT7
YdEIqUuyyOP7uWrat2DX9GgdT0Kj3jlN9K5W7edjcrsZCwenyO4KbXCeAvzhzffi
7MA0BM0oNC9hkXL+nOmFg/+OTxIy7vKBg8P+OxtMb61zO7X8vC7CIAXFjvGDfRaD
ssbzSibBsu/6iGtCOGEoXJf//////////wIBAg==
-----END DH PARAMETERS-----
`

const (
	// ownTarget is the usual target of the link.
	ownTarget = "qemu/virtlvm"
	// yieldSuffix ends the target after virtlvm has turned its link to an administrator's directory.
	yieldSuffix = "/."
	// olderFile, in OwnDir, identifies the process of libvirt that ran when the link appeared.
	olderFile = "older-libvirt"
)

// provider says whose certificates serve migrations.
type provider int

const (
	byVirtlvm          provider = iota
	byDirectory                 // the administrator has given migrations a directory
	byDefaultDirectory          // the administrator's files in the default directory suffice for migrations
)

func (h Host) provider(conf settings) provider {
	dir := conf.migrationDir()
	if dir == OwnDir {
		return byVirtlvm
	}
	namesOtherDir := dir != "" && dir != Link
	if namesOtherDir || h.linkIsForeign() {
		return byDirectory
	}

	hasServer := originOf(h.path(conf.defaultDir(), serverFile)) == foreign
	hasClient := originOf(h.path(conf.defaultDir(), clientFile)) == foreign
	if hasServer && (hasClient || !conf.verifiesClients()) {
		return byDefaultDirectory
	}
	return byVirtlvm
}

func (h Host) linkIsForeign() bool {
	target, err := os.Readlink(h.path(Link))
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return target != ownTarget && !strings.HasSuffix(target, yieldSuffix)
}

// Install makes a set that of migrations, unless the administrator provides one. It writes only what differs.
func (h Host) Install(set Set) error {
	reading, err := h.readConfiguration()
	if err != nil {
		return err
	}
	installErr := h.install(reading, set)
	return errors.Join(installErr, h.noteConfiguration(reading))
}

// install serves the running libvirt, and keeps ready what it will need after its restart.
func (h Host) install(reading configuration, set Set) error {
	conf := reading.InEffect
	if h.provider(conf) == byVirtlvm {
		return h.provide(conf, set)
	}

	isNeededNext := h.provider(reading.InFile) == byVirtlvm
	if isNeededNext && !h.exists(Link) { // libvirt looks for it only when it starts
		if err := h.linkOwnDir(); err != nil {
			return err
		}
	}
	if h.provider(conf) == byDefaultDirectory {
		if err := h.yieldLink(conf.defaultDir()); err != nil {
			return err
		}
	}
	if isNeededNext {
		return h.writeSet(OwnDir, set)
	}
	return errors.Join(removeMarked(h.path(DefaultDir)), removeMarked(h.path(OwnDir)))
}

// yieldLink turns the link to a directory. It stays, because a libvirt that has seen it uses its path until it restarts.
func (h Host) yieldLink(dir string) error {
	if _, err := os.Lstat(h.path(Link)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return h.setLink(h.path(dir) + yieldSuffix)
}

func (h Host) setLink(target string) error {
	if present, err := os.Readlink(h.path(Link)); err == nil && present == target {
		return nil
	}
	if err := renameio.Symlink(target, h.path(Link)); err != nil {
		return fmt.Errorf("cannot create the link %s: %w", Link, err)
	}
	return nil
}

func (h Host) provide(conf settings, set Set) error {
	if err := h.linkOwnDir(); err != nil {
		return err
	}
	if err := h.writeSet(OwnDir, set); err != nil {
		return err
	}

	older, err := h.olderLibvirt()
	if err != nil {
		return err
	}
	if older != "" && h.defaultDirIsUnused(conf) {
		return h.writeSet(DefaultDir, set)
	}
	if err := removeMarked(h.path(DefaultDir)); err != nil {
		return err
	}
	if older == "" && h.exists(OwnDir+"/"+olderFile) {
		return os.Remove(h.path(OwnDir, olderFile))
	}
	return nil
}

// linkOwnDir creates the directory and the link. If libvirt could not see a link so far, it notes its process: first in case of
// a crash, and again afterwards in case libvirt has started meanwhile.
func (h Host) linkOwnDir() error {
	wasVisible := h.exists(Link)
	if err := makeDir(h.path(OwnDir)); err != nil {
		return fmt.Errorf("cannot create %s: %w", OwnDir, err)
	}
	if h.linkIsForeign() { // qemu.conf names the directory itself
		return nil
	}
	if wasVisible {
		return h.setLink(ownTarget)
	}

	if err := h.noteLibvirt(); err != nil {
		return err
	}
	if err := h.setLink(ownTarget); err != nil {
		return err
	}
	return h.noteLibvirt()
}

func (h Host) noteLibvirt() error {
	daemon, process, err := h.runningLibvirt()
	if err != nil || daemon == "" {
		return err
	}
	return writeMarked(h.path(OwnDir, olderFile), []byte(process), publicAccess())
}

// runningLibvirt returns the name of the daemon that runs guests, or "", and a text that identifies its process.
func (h Host) runningLibvirt() (daemon, process string, err error) {
	daemon, pid, err := lockdriver.Running(os.DirFS(h.path()))
	if err != nil || daemon == "" {
		return "", "", err
	}
	return daemon, fmt.Sprintf("%s %d\n", h.BootID, pid), nil
}

// olderLibvirt returns the name of libvirt's daemon if it has been running since before the link, or else "".
func (h Host) olderLibvirt() (string, error) {
	found, noted := readMarked(h.path(OwnDir, olderFile))
	if found != ours {
		return "", nil
	}
	daemon, process, err := h.runningLibvirt()
	if err != nil || process != string(noted) {
		return "", err
	}
	return daemon, nil
}

// defaultDirIsUnused reports whether virtlvm's files in the default directory would neither meet other files nor serve consoles.
func (h Host) defaultDirIsUnused(conf settings) bool {
	isAnothers := func(name string) bool {
		found := originOf(h.path(DefaultDir, name))
		return found != absent && found != ours
	}
	usesDefault := func(service string) bool {
		hasDir := conf.value(service+"_tls_x509_cert_dir") != "" || h.exists("/etc/pki/libvirt-"+service)
		return conf.value(service+"_tls") == "1" && !hasDir
	}
	if conf.defaultDir() != DefaultDir || slices.ContainsFunc(qemuFiles(), isAnothers) {
		return false
	}
	return !slices.ContainsFunc([]string{"vnc", "spice", "chardev", "nbd", "vxhs"}, usesDefault)
}

func (h Host) writeSet(dir string, set Set) error {
	if err := makeDir(h.path(dir)); err != nil {
		return fmt.Errorf("cannot create %s: %w", dir, err)
	}
	certificate := encode("CERTIFICATE", set.Own.Certificate)
	key := encode("EC PRIVATE KEY", set.Own.Key)
	for _, file := range []struct {
		name    string
		content []byte
		access  access
	}{
		{authoritiesFile, encode("CERTIFICATE", set.Authorities...), publicAccess()},
		{parametersFile, []byte(parameters), publicAccess()},
		{serverKeyFile, key, h.keyAccess()},
		{serverFile, certificate, publicAccess()},
		{clientKeyFile, key, h.keyAccess()},
		{clientFile, certificate, publicAccess()},
	} {
		if err := writeMarked(h.path(dir, file.name), file.content, file.access); err != nil {
			return err
		}
	}
	return nil
}

func encode(kind string, blocks ...[]byte) []byte {
	var text []byte
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	return text
}
