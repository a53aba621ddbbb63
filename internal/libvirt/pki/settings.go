package pki

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	confFile = "/etc/libvirt/qemu.conf"
	// configurationFile, in OwnDir, has the last configuration that Install has seen.
	configurationFile = "libvirt-settings"
)

// configuration tells the settings that libvirt uses from those of qemu.conf. libvirt reads that file only when it starts, and
// has no call that reports what it has read.
type configuration struct {
	Process  string   `json:"process"` // of libvirt; empty if none runs
	InEffect settings `json:"in_effect"`
	InFile   settings `json:"in_file"`

	daemon string
}

// readConfiguration takes the settings in effect from the note of an earlier call of Install, if qemu.conf is newer than libvirt.
// Without a note, the file is all that is known.
func (h Host) readConfiguration() (configuration, error) {
	inFile, err := h.readSettings()
	if err != nil {
		return configuration{}, err
	}
	daemon, process, err := h.runningLibvirt()
	if err != nil {
		return configuration{}, err
	}
	now := configuration{Process: process, InEffect: inFile, InFile: inFile, daemon: daemon}

	var noted configuration
	found, text := readMarked(h.path(OwnDir, configurationFile))
	isNoted := found == ours && json.Unmarshal(text, &noted) == nil
	switch {
	case daemon == "" || !isNoted:
	case noted.Process == process:
		now.InEffect = noted.InEffect
	case h.editedSinceStart(daemon): // the note is older than this process, which has read what the file had then
		now.InEffect = noted.InFile
	}
	return now, nil
}

// editedSinceStart compares the time of the inode, because cp -p and mv keep that of the content.
func (h Host) editedSinceStart(daemon string) bool {
	var conf, pid unix.Stat_t
	err := unix.Stat(h.path(confFile), &conf)
	if errors.Is(err, fs.ErrNotExist) { // its removal has changed the directory
		err = unix.Stat(filepath.Dir(h.path(confFile)), &conf)
	}
	if err != nil || unix.Stat(h.path("/run", daemon+".pid"), &pid) != nil {
		return false
	}
	return time.Unix(conf.Ctim.Unix()).After(time.Unix(pid.Mtim.Unix()))
}

func (h Host) noteConfiguration(now configuration) error {
	text, err := json.Marshal(now)
	if err != nil {
		return err
	}
	if err := makeDir(h.path(OwnDir)); err != nil {
		return fmt.Errorf("cannot create %s: %w", OwnDir, err)
	}
	return writeMarked(h.path(OwnDir, configurationFile), append(text, '\n'), publicAccess())
}

// settings has the assignments of qemu.conf that concern TLS, one to a line. Others include passwords.
type settings string

var assignment = regexp.MustCompile(`(?m)^[ \t]*(\w+_tls\w*)[ \t]*=[ \t]*(?:"([^"\n]*)"|'([^'\n]*)'|(\w+))`)

func (h Host) readSettings() (settings, error) {
	text, err := os.ReadFile(h.path(confFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("cannot read libvirt's settings: %w", err)
	}
	var found strings.Builder
	for line := range bytes.Lines(text) {
		if bytes.HasPrefix(line, []byte("#")) { // nearly all are comments, on which the regular expression would spend milliseconds
			continue
		}
		if match := assignment.FindSubmatch(line); match != nil {
			fmt.Fprintf(&found, "%s=%s\n", match[1], slices.Concat(match[2], match[3], match[4]))
		}
	}
	return settings(found.String()), nil
}

// value returns the first assignment of the first of the keys that has one, or "".
func (s settings) value(keys ...string) string {
	for _, key := range keys {
		for line := range strings.SplitSeq(string(s), "\n") {
			if value, isAssigned := strings.CutPrefix(line, key+"="); isAssigned {
				return value
			}
		}
	}
	return ""
}

// migrationDir returns the directory that is configured for migrations alone, or "".
func (s settings) migrationDir() string {
	if dir := s.value("migrate_tls_x509_cert_dir"); dir != "" {
		return filepath.Clean(dir)
	}
	return ""
}

func (s settings) defaultDir() string {
	if dir := s.value("default_tls_x509_cert_dir"); dir != "" {
		return filepath.Clean(dir)
	}
	return DefaultDir
}

func (s settings) verifiesClients() bool {
	return s.value("migrate_tls_x509_verify", "default_tls_x509_verify") != "0"
}
