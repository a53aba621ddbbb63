package config

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/config/parse"
)

// setting defines a key and how its value is stored in a Config.
type setting struct {
	section, key string
	set          func(c *Config, value any) error
}

// settings lists all keys. The default file, virtlvm.toml(5) and the reference page must match it.
var settings = []setting{
	{"scope", "volume_groups", vgList(func(c *Config) *[]string { return &c.Scope.VolumeGroups }, vgName)},
	{"scope", "exclude", vgList(func(c *Config) *[]string { return &c.Scope.Exclude }, vgName)},
	{"hook", "deadline", duration(func(c *Config) *time.Duration { return &c.Hook.Deadline }, time.Second, 10*time.Minute)},
	{"hook", "max_wait", duration(func(c *Config) *time.Duration { return &c.Hook.MaxWait }, time.Second, time.Hour)},
	{"lvm", "timeout", duration(func(c *Config) *time.Duration { return &c.LVM.Timeout }, time.Second, 10*time.Minute)},
	{"lvm", "lockstart_retry", duration(func(c *Config) *time.Duration { return &c.LVM.LockstartRetry }, 100*time.Millisecond, 10*time.Minute)},
	{"boot", "wait", duration(func(c *Config) *time.Duration { return &c.Boot.Wait }, 0, 10*time.Minute)},
	{"reconcile", "interval", duration(func(c *Config) *time.Duration { return &c.Reconcile.Interval }, 100*time.Millisecond, time.Hour)},
	{"locks", "release", setRelease},
	{"journal", "keep", duration(func(c *Config) *time.Duration { return &c.Journal.Keep }, time.Hour, 10*365*24*time.Hour)},
	{"log", "level", setLevel},
	{"peers", "discover", setDiscover},
	{"peers", "hosts", setHosts},
	{"peers", "ssh_dir", text(func(c *Config) *string { return &c.Peers.SSHDir }, plainPath)},
	{"peers", "connect_timeout", duration(func(c *Config) *time.Duration { return &c.Peers.ConnectTimeout }, 100*time.Millisecond, time.Minute)},
	{"peers", "call_timeout", duration(func(c *Config) *time.Duration { return &c.Peers.CallTimeout }, 100*time.Millisecond, 10*time.Minute)},
	{"peers", "parallel", setParallel},
	{"peers", "fence_status", text(func(c *Config) *string { return &c.Peers.FenceStatus }, absoluteOrEmpty)},
	{"migration", "leftover", setLeftover},
	{"migration", "max_downtime", duration(func(c *Config) *time.Duration { return &c.Migration.MaxDowntime }, time.Millisecond, MaxDowntime)},
	{"migration", "network", setNetwork},
	{"migration", "connections", setConnections},
	{"migration", "tls", setTLS},
	{"volumes", "zero_on_delete", vgList(func(c *Config) *[]string { return &c.Volumes.ZeroOnDelete }, vgNameOrAll)},
	{"volumes", "snapshot_dirs", list(func(c *Config) *[]string { return &c.Volumes.SnapshotDirs }, absolute)},
	{"thin", "min_step", setStep},
	{"thin", "reserve_percent", percent(func(c *Config) *int64 { return &c.Thin.ReservePercent })},
	{"thin", "warn_percent", percent(func(c *Config) *int64 { return &c.Thin.WarnPercent })},
	{"metrics", "textfile", text(func(c *Config) *string { return &c.Metrics.Textfile }, promFile)},
	{"paths", "state_dir", text(func(c *Config) *string { return &c.Paths.StateDir }, absolute)},
	{"paths", "run_dir", text(func(c *Config) *string { return &c.Paths.RunDir }, absolute)},
	{"paths", "libvirt_run", text(func(c *Config) *string { return &c.Paths.LibvirtRun }, absolute)},
	{"paths", "definitions", text(func(c *Config) *string { return &c.Paths.Definitions }, absolute)},
	{"paths", "managed_save", text(func(c *Config) *string { return &c.Paths.ManagedSave }, absolute)},
	{"paths", "pool_dirs", list(func(c *Config) *[]string { return &c.Paths.PoolDirs }, absolute)},
	{"paths", "proc", text(func(c *Config) *string { return &c.Paths.Proc }, absolute)},
	{"paths", "sys", text(func(c *Config) *string { return &c.Paths.Sys }, absolute)},
	{"paths", "dev", text(func(c *Config) *string { return &c.Paths.Dev }, absolute)},
	{"paths", "root", text(func(c *Config) *string { return &c.Paths.Root }, absoluteOrEmpty)},
	{"paths", "tools", list(func(c *Config) *[]string { return &c.Paths.Tools }, absolute)},
	{"paths", "break_glass", text(func(c *Config) *string { return &c.Paths.BreakGlass }, absolute)},
	{"paths", "socket_group", text(func(c *Config) *string { return &c.Paths.SocketGroup }, groupName)},
}

// elementError is a mistake in one element of a list or a table.
type elementError struct {
	at  string // "[INDEX]" or ".KEY"
	err error
}

func element(index int, err error) error { return &elementError{fmt.Sprintf("[%d]", index), err} }

func (e *elementError) Error() string { return e.err.Error() }

func text(field func(*Config) *string, check func(string) error) func(*Config, any) error {
	return func(c *Config, value any) error {
		s, ok := value.(string)
		if !ok {
			return errors.New("must be a quoted string")
		}
		if err := check(s); err != nil {
			return err
		}
		*field(c) = s
		return nil
	}
}

// vgList is a list whose entries may also be written as /dev/VG.
func vgList(field func(*Config) *[]string, check func(string) error) func(*Config, any) error {
	return parsedList(field, func(s string) (string, error) {
		if name, err := parse.VG(s); err == nil {
			s = name
		}
		return s, check(s)
	})
}

func list(field func(*Config) *[]string, check func(string) error) func(*Config, any) error {
	return parsedList(field, func(s string) (string, error) { return s, check(s) })
}

var errNotList = errors.New(`must be a list of strings such as ["a", "b"]`)

// parsedList stores the canonical form of each entry. A single string is a list of one.
func parsedList(field func(*Config) *[]string, canonical func(string) (string, error)) func(*Config, any) error {
	return func(c *Config, value any) error {
		items, ok := value.([]any)
		if !ok {
			items = []any{value}
		}
		out := make([]string, 0, len(items))
		for i, item := range items {
			s, ok := item.(string)
			if !ok {
				return element(i, errNotList)
			}
			s, err := canonical(s)
			if err != nil {
				return element(i, err)
			}
			if slices.Contains(out, s) {
				return element(i, fmt.Errorf("duplicate entry %q", s))
			}
			out = append(out, s)
		}
		*field(c) = out
		return nil
	}
}

func duration(field func(*Config) *time.Duration, low, high time.Duration) func(*Config, any) error {
	return func(c *Config, value any) error {
		switch value.(type) {
		case string, int64, float64:
		default:
			return errors.New(`must be a duration in quotes such as "90s" or "1h30m"`)
		}
		s := strings.TrimSpace(fmt.Sprint(value))
		d, err := parse.Duration(s)
		if err != nil {
			return err
		}
		// For a long period, a bare number more likely means hours or days than seconds.
		if low >= time.Hour && strings.Trim(s, "0123456789.,") == "" {
			return fmt.Errorf(`%s is ambiguous; specify a unit, as in "30d"`, s)
		}
		if d < low || d > high {
			return fmt.Errorf("%s is out of range (%s to %s)", s, Short(low), Short(high))
		}
		*field(c) = d
		return nil
	}
}

// keyword normalizes an enumerated value. It returns "" for anything but a string.
func keyword(value any) string {
	s, _ := value.(string)
	return strings.ToLower(strings.TrimSpace(s))
}

func setLevel(c *Config, value any) error {
	levels := map[string]slog.Level{
		"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "warning": slog.LevelWarn, "error": slog.LevelError,
	}
	level, ok := levels[keyword(value)]
	if !ok {
		return errors.New(`must be "debug", "info", "warn" or "error"`)
	}
	c.Log.Level = level
	return nil
}

func setRelease(c *Config, value any) error {
	switch keyword(value) {
	case "deactivate":
		c.Locks.Retain = false
	case "retain":
		c.Locks.Retain = true
	default:
		return errors.New(`must be "deactivate" or "retain"`)
	}
	return nil
}

// setLeftover parses the policy for stale source domains.
func setLeftover(c *Config, value any) error {
	switch keyword(value) {
	case "report":
		c.Migration.Isolate = false
	case "isolate":
		c.Migration.Isolate = true
	default:
		return errors.New(`must be "report" or "isolate"`)
	}
	return nil
}

var (
	vgPattern    = regexp.MustCompile(`^[a-zA-Z0-9+_.][a-zA-Z0-9+_.-]{0,126}$`)
	groupPattern = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_-]{0,30}$`)
)

// vgName checks a name by lvm(8), VALID NAMES.
func vgName(s string) error {
	if !vgPattern.MatchString(s) || s == "." || s == ".." {
		return fmt.Errorf("invalid volume group name %q", s)
	}
	return nil
}

// vgNameOrAll also takes "*".
func vgNameOrAll(s string) error {
	if s == allVGs {
		return nil
	}
	return vgName(s)
}

// groupName checks a name by systemd's rules for users and groups (sysusers.d(5)).
func groupName(s string) error {
	if s != "" && !groupPattern.MatchString(s) {
		return fmt.Errorf("invalid group name %q", s)
	}
	return nil
}

func absolute(s string) error {
	if !filepath.IsAbs(s) || strings.ContainsRune(s, 0) {
		return fmt.Errorf("%q is not an absolute path", s)
	}
	return nil
}

func absoluteOrEmpty(s string) error {
	if s == "" {
		return nil
	}
	return absolute(s)
}

// promFile is a file that node_exporter's textfile collector reads.
func promFile(s string) error {
	if s != "" && filepath.Ext(s) != ".prom" {
		return errors.New("must end with .prom, because node_exporter ignores other files")
	}
	return absoluteOrEmpty(s)
}

// Short formats a duration without trailing zero units: "10m" instead of "10m0s".
func Short(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
