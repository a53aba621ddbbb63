package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Setting declares a setting of the cluster. `cluster set`, `cluster show`, the check and the manual follow from it.
type Setting struct {
	Name string
	// Key is "SECTION.NAME" if virtlvm.toml can set it too. The setting has the default and the range of that key.
	Key         string
	Placeholder string // for its value
	Text        string // one sentence without its full stop
	Wins        string // which value does, if several are set
	// Cautious is the value with which nothing is lost, and which applies while the stored ones are unknown. It may be empty.
	Cautious string
	form
}

// ZeroOnDelete names the one setting whose value can name volume groups.
const ZeroOnDelete = "zero-on-delete"

// Settings declares all settings of the cluster.
var Settings = []Setting{
	{
		Name: "memory-overcommit", Placeholder: "RATIO", form: ratioForm(func(c *Config) *float64 { return &c.Overcommit }, 0.5, 16),
		Text: "Memory that placement assigns to guests, as a multiple of a host's own, such as 1.5 or 150%",
	}, {
		Name: ZeroOnDelete, Key: "volumes.zero_on_delete", Placeholder: "WHERE", form: zeroingForm(),
		Text: "Whether freed space is zeroed: on, off, or a list of volume groups", Wins: "Zeroing", Cautious: on,
	}, {
		Name: "keep-journal", Key: "journal.keep", Placeholder: "PERIOD",
		form: retentionForm(func(c *Config) *time.Duration { return &c.Journal.Keep }),
		Text: "Retention of finished commands and hook calls, such as 90d", Wins: "The longest", Cautious: "3650d",
	}, {
		Name: "keep-audit", Key: "journal.keep_audit", Placeholder: "PERIOD",
		form: retentionForm(func(c *Config) *time.Duration { return &c.Journal.KeepAudit }),
		Text: "Retention of the log, such as 730d", Wins: "The longest", Cautious: "3650d",
	}, {
		Name: "thin-warn-percent", Key: "thin.warn_percent", Placeholder: "PERCENT",
		form: percentAlarmForm(func(c *Config) *int64 { return &c.Thin.WarnPercent }),
		Text: "Allocated share of an overcommitted volume group that raises an alarm, or off", Wins: "The earliest alarm",
	}, {
		Name: "snapshot-age", Key: "alarms.snapshot_age", Placeholder: "PERIOD",
		form: ageAlarmForm(func(c *Config) *time.Duration { return &c.Alarms.SnapshotAge }),
		Text: "Age of a snapshot that raises an alarm, or off", Wins: "The earliest alarm",
	},
}

// Values has the settings that somebody has set, as text by name. It can have those of a later release.
type Values map[string]string

// FindSetting returns the setting with a name, or with that key in virtlvm.toml.
func FindSetting(name string) (Setting, error) {
	var names []string
	for _, s := range Settings {
		isKey := s.Key != "" && name == s.Key
		if isKey || s.Name == strings.ReplaceAll(keyword(name), "_", "-") {
			return s, nil
		}
		names = append(names, s.Name)
	}
	return Setting{}, fmt.Errorf("unknown setting %q; specify one of %s", name, strings.Join(names, ", "))
}

// Of returns the value of the setting in a configuration.
func (s Setting) Of(c *Config) string { return s.format(c) }

// Default returns the value that applies unless somebody has set one.
func (s Setting) Default() string { return s.Of(Default()) }

// Range describes the limits of the value. It may be empty.
func (s Setting) Range() string { return s.rule().Range }

// Parse checks a value as a user has typed it, and returns its canonical form.
func (s Setting) Parse(text string) (string, error) {
	var c Config
	if err := s.set(&c, text); err != nil {
		return "", fmt.Errorf("invalid value %q for %s: %w", text, s.Name, err)
	}
	return s.Of(&c), nil
}

func (s Setting) set(c *Config, text string) error {
	value, err := s.read(api.OneLine(text))
	if err != nil {
		return err
	}
	return s.rule().set(c, value)
}

// rule returns that of the key, or else that of the form.
func (s Setting) rule() rule {
	for _, section := range Sections {
		for _, k := range section.Keys {
			if section.Name+"."+k.Name == s.Key {
				return k.rule
			}
		}
	}
	return s.own
}

// Under returns the configuration in which each setting has the winner among the values that its file and others set. A value
// that is invalid, as that of a later release may be, counts as the cautious one.
func (c *Config) Under(others ...Values) *Config {
	effective := *c
	for _, s := range Settings {
		_, hasValue := c.Set[s.Name]
		for _, values := range others {
			rival, isSet := s.rivalIn(values)
			if !isSet {
				continue
			}
			s.compete(&effective, rival, hasValue)
			hasValue = true
		}
	}
	return &effective
}

// rivalIn returns a configuration that has only this setting.
func (s Setting) rivalIn(values Values) (rival *Config, isSet bool) {
	text, isSet := values[s.Name]
	if !isSet {
		return nil, false
	}
	rival = &Config{}
	if s.set(rival, text) == nil {
		return rival, true
	}
	return rival, s.Cautious != "" && s.set(rival, s.Cautious) == nil
}

// CautiousValues returns the values that compete while the stored ones are unknown.
func CautiousValues() Values {
	values := Values{}
	for _, s := range Settings {
		values[s.Name] = s.Cautious
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return values
}

// noteSet adds a key of the file to Set, if it is a setting of the cluster.
func (c *Config) noteSet(key string) {
	i := slices.IndexFunc(Settings, func(s Setting) bool { return s.Key == key })
	if i < 0 {
		return
	}
	if c.Set == nil {
		c.Set = Values{}
	}
	c.Set[Settings[i].Name] = Settings[i].Of(c)
}
