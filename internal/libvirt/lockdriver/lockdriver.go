// Package lockdriver reads which lock driver libvirt uses on a host, and whether the gate takes the place of virtlockd.
package lockdriver

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// Lockd is the name of the driver that calls virtlockd or the gate.
const Lockd = "lockd"

// The files of libvirt, and the links with which systemd runs the gate in place of virtlockd.
const (
	QEMUConf    = "/etc/libvirt/qemu.conf"
	LockdConf   = "/etc/libvirt/qemu-lockd.conf"
	ServiceLink = "/etc/systemd/system/virtlockd.service.d/50-virtlvm-gate.conf"
	SocketLink  = "/etc/systemd/system/virtlockd.socket.d/50-virtlvm-gate.conf"
)

// Wrapper is virtlvm's wrapper of the lockd driver; see hooks/lock-driver.
const Wrapper = "/usr/lib/virtlvm/lock-driver/lockd.so"

// Package contains the lockd driver, except on Debian 12, where libvirt-daemon does.
const Package = "libvirt-daemon-plugin-lockd"

// ManagerKey is the setting of qemu.conf that names the driver.
const ManagerKey = "lock_manager"

// Config is what a host's files say. libvirt reads them only when it starts.
type Config struct {
	Driver string // "" without a driver
	Gate   bool   // the gate takes the place of virtlockd
	// Overrides are the keys of qemu-lockd.conf that hide a guest's images from the gate.
	Overrides []string
}

// readConfig reads the configuration. Each file is optional.
func readConfig(root fs.FS) (Config, error) {
	var c Config
	qemu, err := readOptional(root, QEMUConf)
	if err != nil {
		return c, err
	}
	if driver, _ := value(qemu, ManagerKey); driver != "nop" {
		c.Driver = driver
	}
	lockd, err := readOptional(root, LockdConf)
	if err != nil {
		return c, err
	}
	if leases, _ := value(lockd, "auto_disk_leases"); leases == "0" {
		c.Overrides = append(c.Overrides, "auto_disk_leases")
	}
	for _, key := range []string{"file_lockspace_dir", "lvm_lockspace_dir", "scsi_lockspace_dir"} {
		if _, set := value(lockd, key); set {
			c.Overrides = append(c.Overrides, key)
		}
	}
	_, err = fs.Stat(root, ServiceLink[1:])
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	c.Gate = err == nil
	return c, err
}

// Installed reports whether the lockd driver exists. libvirt does not start if qemu.conf names a missing driver.
func Installed(root fs.FS) bool {
	for _, dir := range []string{"usr/lib64", "usr/lib", "usr/lib/*-linux-*"} {
		if found, err := fs.Glob(root, dir+"/libvirt/lock-driver/lockd.so"); err == nil && len(found) > 0 {
			return true
		}
	}
	return false
}

// CommentOut disables every assignment of the keys in one of libvirt's configuration files.
func CommentOut(text string, keys ...string) string {
	for _, key := range keys {
		text = assignment(key).ReplaceAllString(text, "#$0")
	}
	return text
}

func assignment(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^[ \t]*` + key + `[ \t]*=[ \t]*([^\s#;]*)`)
}

// value returns the first assignment of a key, as libvirt does.
func value(text, key string) (_ string, set bool) {
	match := assignment(key).FindStringSubmatch(text)
	if match == nil {
		return "", false
	}
	return strings.Trim(match[1], `"'`), true
}

func readOptional(root fs.FS, name string) (string, error) {
	data, err := fs.ReadFile(root, name[1:])
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("cannot read %s: %w", name, err)
	}
	return string(data), nil
}
