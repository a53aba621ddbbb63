package config

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/config/parse"
)

// rule validates the value of a key and stores it.
type rule struct {
	set func(c *Config, value any) error
	// Range describes the limits of a number, duration or size.
	Range string
}

// elementError is a mistake in one element of a list or a table.
type elementError struct {
	at  string // "[INDEX]" or ".KEY"
	err error
}

func element(index int, err error) error { return &elementError{fmt.Sprintf("[%d]", index), err} }

func (e *elementError) Error() string { return e.err.Error() }

func text(field func(*Config) *string, check func(string) error) rule {
	return rule{set: func(c *Config, value any) error {
		s, ok := value.(string)
		if !ok {
			return errors.New("must be a quoted string")
		}
		if err := check(s); err != nil {
			return err
		}
		*field(c) = s
		return nil
	}}
}

// vgList is a list whose entries may also be written as /dev/VG.
func vgList(field func(*Config) *[]string, check func(string) error) rule {
	return parsedList(field, func(s string) (string, error) {
		if name, err := parse.VG(s); err == nil {
			s = name
		}
		return s, check(s)
	})
}

func list(field func(*Config) *[]string, check func(string) error) rule {
	return parsedList(field, func(s string) (string, error) { return s, check(s) })
}

var errNotList = errors.New(`must be a list of strings such as ["a", "b"]`)

// parsedList stores the canonical form of each entry. A single string is a list of one.
func parsedList(field func(*Config) *[]string, canonical func(string) (string, error)) rule {
	return rule{set: func(c *Config, value any) error {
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
	}}
}

func duration(field func(*Config) *time.Duration, low, high time.Duration) rule {
	limits := Short(low) + " to " + strings.Replace(Short(high), "87600h", "3650d", 1)
	return rule{Range: limits, set: func(c *Config, value any) error {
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
			return fmt.Errorf("%s is out of range (%s)", s, limits)
		}
		*field(c) = d
		return nil
	}}
}

// number accepts 5 and "5", and "5%" for a percentage.
func number[N int | int64](field func(*Config) *N, low, high N) rule {
	limits := fmt.Sprintf("%d to %d", low, high)
	return rule{Range: limits, set: func(c *Config, value any) error {
		digits := fmt.Sprint(value)
		if high == 100 {
			digits = strings.TrimRight(digits, " %")
		}
		n, err := strconv.Atoi(digits)
		if err != nil || N(n) < low || N(n) > high {
			return errors.New("must be a whole number from " + limits)
		}
		*field(c) = N(n)
		return nil
	}}
}

func boolean(field func(*Config) *bool) rule {
	return rule{set: func(c *Config, value any) (err error) {
		if *field(c), err = strconv.ParseBool(fmt.Sprint(value)); err != nil {
			return errors.New("must be true or false")
		}
		return nil
	}}
}

// choice stores whether the value is the second of two keywords.
func choice(field func(*Config) *bool, first, second string) rule {
	return rule{set: func(c *Config, value any) error {
		if word := keyword(value); word != first && word != second {
			return fmt.Errorf("must be %q or %q", first, second)
		}
		*field(c) = keyword(value) == second
		return nil
	}}
}

func setStep(c *Config, value any) error {
	size, err := parse.Size(fmt.Sprint(value))
	if err != nil || size.Bytes < 4<<20 || size.Bytes > 64<<30 {
		return errors.New(`must be a size from "4M" to "64G"`)
	}
	c.Thin.Step = size.Bytes
	return nil
}

func setNetwork(c *Config, value any) error {
	network, err := netip.ParsePrefix(keyword(value))
	if err != nil && value != "" {
		return errors.New(`must be a subnet such as "192.0.2.0/24", or empty`)
	}
	c.Migration.Network = network.Masked()
	return nil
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
