package config

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func setting(t *testing.T, name string) Setting {
	t.Helper()
	s, err := FindSetting(name)
	require.NoError(t, err)
	return s
}

func TestValuesAsUsersTypeThem(t *testing.T) {
	for _, tt := range []struct {
		name, want string
		texts      []string
	}{
		{"memory-overcommit", "1.5", []string{"1.5", "1,5", "150%", "150 %", " 1.50\r\n", "1.5x", "1.5:1", "150\u00a0%"}},
		{"zero-on-delete", "on", []string{"on", "ON", "yes", "true", "1", "*", `["*"]`, "vg_san,*"}},
		{"zero-on-delete", "off", []string{"off", "No", "false", "0", "none"}},
		{"zero-on-delete", "a,b", []string{"a,b", "b, a", "/dev/a b", `["a", "b"]`}},
		{"zero-on-delete", "/dev/off", []string{"/dev/off"}},
		{"keep_journal", "30d", []string{"30d", "30 days", "720h", "30D"}},
		{"journal.keep_audit", "36h", []string{"1,5d", "36h"}},
		{"thin-warn-percent", "70%", []string{"70", "70%", "70 %"}},
		{"thin-warn-percent", "off", []string{"0", "0%", "off"}},
		{"snapshot-age", "off", []string{"0", "0s", "never"}},
	} {
		for _, text := range append(tt.texts, tt.want) {
			value, err := setting(t, tt.name).Parse(text)
			require.NoError(t, err)
			assert.Equal(t, tt.want, value, "%s %q", tt.name, text)
		}
	}
}

func TestBadValuesNameTheirCause(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"memory-overcommit", "150", "such as 150%"},
		{"memory-overcommit", "1,500", "ambiguous"},
		{"memory-overcommit", "0", "out of range"},
		{"memory-overcommit", "NaN", "such as 1.5"},
		{"zero-on-delete", "", "specify on, off"},
		{"zero-on-delete", "a/b", "invalid volume group"},
		{"keep-journal", "30", "a unit"},
		{"keep-journal", "off", "invalid duration"},
		{"keep-audit", "6m", "out of range"},
		{"thin-warn-percent", "0.8", "whole number"},
		{"snapshot-age", "14", "a unit"},
		{"snapshot-age", "-1h", "out of range"},
	} {
		_, err := setting(t, tt.name).Parse(tt.text)
		assert.ErrorContains(t, err, tt.want, "%s %q", tt.name, tt.text)
	}
	_, err := FindSetting("")
	assert.ErrorContains(t, err, "specify one of memory-overcommit, ")
}

func TestOnlyValuesThatAreSetCompete(t *testing.T) {
	for _, tt := range []struct {
		name, file string
		others     []string
		want       string
	}{
		{"memory-overcommit", "", nil, "1"},
		{"memory-overcommit", "", []string{"2"}, "2"},
		{"memory-overcommit", "", []string{"of a later release"}, "1"},
		{"keep-journal", "", []string{"7d"}, "7d"},
		{"keep-journal", `journal.keep = "30d"`, []string{"7d"}, "30d"},
		{"keep-journal", `journal.keep = "30d"`, []string{"90d", "7d"}, "90d"},
		{"keep-audit", "", []string{"of a later release"}, "3650d"},
		{"snapshot-age", "", []string{"90d"}, "90d"},
		{"snapshot-age", "", []string{"off"}, "off"},
		{"snapshot-age", `alarms.snapshot_age = "0s"`, []string{"90d", "off"}, "90d"},
		{"thin-warn-percent", "thin.warn_percent = 70", []string{"off", "90%"}, "70%"},
		{"zero-on-delete", `volumes.zero_on_delete = ["b"]`, []string{"off", "a,b"}, "a,b"},
		{"zero-on-delete", "volumes.zero_on_delete = []", []string{"on", "off"}, "on"},
		{"zero-on-delete", "", []string{"of a later release!"}, "on"},
	} {
		file, err := Parse("f", []byte(tt.file))
		require.NoError(t, err)
		s := setting(t, tt.name)
		before := s.Of(file)
		var others []Values
		for _, value := range tt.others {
			others = append(others, Values{tt.name: value})
		}
		assert.Equal(t, tt.want, s.Of(file.Under(others...)), "%+v", tt)
		assert.Equal(t, before, s.Of(file), "the file is unchanged")
	}
}
