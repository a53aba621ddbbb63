package appliance

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// settings are the keys and values of a file, or the options of one value. Keys are in lower case.
type settings struct {
	guest   *Guest
	of      string // what the options belong to; empty for a file
	entries map[string]*setting
	skipped map[string]bool // the devices that are dropped or absent
}

type setting struct {
	name, value string // as in the source
	read        bool
}

func (g *Guest) newSettings(of string) settings {
	return settings{g, of, map[string]*setting{}, map[string]bool{}}
}

// add stores a setting, unless its key already has another value.
func (s settings) add(name, value string) (added bool) {
	name = clip(name, longestName)
	key := strings.ToLower(name)
	if earlier := s.entries[key]; earlier != nil && earlier.value != "" {
		return strings.EqualFold(earlier.value, value)
	}
	s.entries[key] = &setting{name: name, value: value}
	return true
}

// addFirst is add for a format that tolerates a second value.
func (s settings) addFirst(name, value string) {
	if !s.add(name, value) {
		s.guest.drop("the second value of %s", printable(s.label(strings.ToLower(name))))
	}
}

func (s settings) keys() []string { return slices.Sorted(maps.Keys(s.entries)) }

// peek returns a value, and leaves it unread.
func (s settings) peek(key string) string {
	if e := s.entries[key]; e != nil {
		return strings.TrimSpace(e.value)
	}
	return ""
}

// get reads a value.
func (s settings) get(key string) string {
	if e := s.entries[key]; e != nil {
		e.read = true
	}
	return s.peek(key)
}

// first reads alternative keys, and returns the first value.
func (s settings) first(keys ...string) (value string) {
	for _, key := range keys {
		value = cmp.Or(value, s.get(key))
	}
	return value
}

func (s settings) lower(key string) string { return strings.ToLower(s.get(key)) }

func (s settings) oneOf(key, known string) string {
	return s.guest.oneOf(s.label(key), s.get(key), known)
}

func (s settings) on(key string) bool   { return s.guest.flag(s.label(key), s.get(key), false) }
func (s settings) off(key string) bool  { return !s.guest.flag(s.label(key), s.get(key), true) }
func (s settings) count(key string) int { return s.guest.count(s.label(key), s.get(key)) }

// numbers reads the values without which the guest would have another size. An absent key leaves its variable unchanged.
func (s settings) numbers(variables map[string]*int) error {
	for _, key := range slices.Sorted(maps.Keys(variables)) {
		if value := s.get(key); value != "" {
			n, err := strconv.ParseInt(value, 10, 32)
			if err != nil {
				return fmt.Errorf("sets %s to %q, which is not a number; correct it", s.label(key), value)
			}
			*variables[key] = int(n)
		}
	}
	return nil
}

// label names a key in a message.
func (s settings) label(key string) string {
	if e := s.entries[key]; e != nil {
		key = e.name
	}
	if key == "" || s.of == "" {
		return key + s.of
	}
	return key + " of " + s.of
}

// skip reads all keys of the form DEVICE.KEY.
func (s settings) skip(device string) { s.skipped[device] = true }

func (s settings) isSkipped(key string) bool {
	for i := range len(key) {
		if key[i] == '.' && s.skipped[key[:i]] {
			return true
		}
	}
	return false
}

// dropUnread names the unread keys, but not their values, which can be passwords.
func (s settings) dropUnread(rules ...rule) {
	for _, key := range s.keys() {
		flat := strings.ReplaceAll(printable(key), "/", "_") // a rule would take it for a path
		switch e := s.entries[key]; {
		case e.read, s.isSkipped(key), s.guest.dropByRule(rules, flat, s.peek(key)):
		case s.of == "" || key == "":
			s.guest.drop("the setting %s", printable(s.label(key)))
		default:
			s.guest.drop("the option %s", printable(s.label(key)))
		}
	}
}
