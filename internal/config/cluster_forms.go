package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/config/parse"
)

// form is the type of a Setting.
type form struct {
	// read turns a text into the value that virtlvm.toml would have.
	read   func(text string) (any, error)
	format func(*Config) string
	// compete gives c the winner of its own value and that of rival. Without hasValue, c has only the default.
	compete func(c, rival *Config, hasValue bool)
	own     rule // of a setting without a key
}

const (
	on  = "on"
	off = "off"
)

func meansOn(text string) bool {
	return slices.Contains([]string{on, "yes", "true", "1", "enabled", "all", allVGs}, keyword(text))
}

func meansOff(text string) bool {
	return slices.Contains([]string{off, "no", "false", "0", "disabled", "none", "never"}, keyword(text))
}

func competition[T any](field func(*Config) *T, winner func(a, b T) T) func(c, rival *Config, hasValue bool) {
	return func(c, rival *Config, hasValue bool) {
		if !hasValue {
			*field(c) = *field(rival)
			return
		}
		*field(c) = winner(*field(c), *field(rival))
	}
}

// earlier returns the threshold that is reached first. 0 never is.
func earlier[T int64 | time.Duration](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func ratioForm(field func(*Config) *float64, low, high float64) form {
	limits := fmt.Sprintf("%g to %g", low, high)
	set := func(c *Config, value any) error {
		ratio, err := parse.Ratio(fmt.Sprint(value))
		if err != nil {
			return err
		}
		if ratio < low || ratio > high {
			return fmt.Errorf("%g is out of range (%s); specify a ratio such as 1.5, or a percentage such as 150%%", ratio, limits)
		}
		*field(c) = ratio
		return nil
	}
	return form{
		own:     rule{set: set, Range: limits},
		read:    func(text string) (any, error) { return text, nil },
		format:  func(c *Config) string { return strconv.FormatFloat(*field(c), 'f', -1, 64) },
		compete: competition(field, func(a, b float64) float64 { return min(a, b) }),
	}
}

func retentionForm(field func(*Config) *time.Duration) form {
	return form{
		read:    readPeriod,
		format:  func(c *Config) string { return FormatPeriod(*field(c)) },
		compete: competition(field, func(a, b time.Duration) time.Duration { return max(a, b) }),
	}
}

func ageAlarmForm(field func(*Config) *time.Duration) form {
	return form{
		read: func(text string) (any, error) {
			if meansOff(text) {
				return "0s", nil
			}
			return readPeriod(text)
		},
		format:  func(c *Config) string { return FormatPeriod(*field(c)) },
		compete: competition(field, earlier),
	}
}

// readPeriod refuses a bare number, which would be seconds although days are meant.
func readPeriod(text string) (any, error) {
	if strings.Trim(text, "0123456789.,") == "" {
		return nil, errors.New("specify a number and a unit, such as 30d")
	}
	return text, nil
}

// FormatPeriod returns a period as a setting has it, in days if possible.
func FormatPeriod(d time.Duration) string {
	const day = 24 * time.Hour
	if d == 0 {
		return off
	}
	if d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return Short(d)
}

func percentAlarmForm(field func(*Config) *int64) form {
	return form{
		read: func(text string) (any, error) {
			if meansOff(text) {
				return "0", nil
			}
			return text, nil
		},
		format: func(c *Config) string {
			if *field(c) == 0 {
				return off
			}
			return fmt.Sprintf("%d%%", *field(c))
		},
		compete: competition(field, earlier),
	}
}

func zeroingForm() form {
	field := func(c *Config) *[]string { return &c.Volumes.ZeroOnDelete }
	return form{
		read:    readZeroing,
		format:  func(c *Config) string { return FormatZeroing(*field(c)) },
		compete: competition(field, func(a, b []string) []string { return slices.Concat(a, b) }),
	}
}

func readZeroing(text string) (any, error) {
	if meansOn(text) {
		return allVGs, nil
	}
	if meansOff(text) {
		return []any{}, nil
	}
	var vgs []any
	for name := range strings.FieldsFuncSeq(text, func(c rune) bool { return strings.ContainsRune(`,; []"'`, c) }) {
		vgs = append(vgs, name)
	}
	if len(vgs) == 0 {
		return nil, errors.New("specify on, off, or a list of volume groups")
	}
	return vgs, nil
}

// FormatZeroing returns the value of ZeroOnDelete for a list as in Volumes.
func FormatZeroing(vgs []string) string {
	if len(vgs) == 0 {
		return off
	}
	if slices.Contains(vgs, allVGs) {
		return on
	}
	text := strings.Join(slices.Compact(slices.Sorted(slices.Values(vgs))), ",")
	if meansOn(text) || meansOff(text) { // a volume group has that name
		return "/dev/" + text
	}
	return text
}

// ZeroedVGs returns the volume groups that some values name for ZeroOnDelete. There are none for on and off.
func (v Values) ZeroedVGs() []string { return (&Config{}).Under(v).NamedVGs() }
