package config

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEncodingsAndLineEndings(t *testing.T) {
	wide := func(order binary.ByteOrder) func(string) string {
		return func(s string) string {
			data, err := binary.Append(nil, order, utf16.Encode([]rune("\uFEFF"+s)))
			require.NoError(t, err)
			return string(data)
		}
	}
	for name, encode := range map[string]func(string) string{
		"UTF-8":        func(s string) string { return s },
		"BOM":          func(s string) string { return "\uFEFF" + s },
		"concatenated": func(s string) string { return strings.Replace(s, "[paths]", "\uFEFF[paths]", 1) },
		"UTF-16LE":     wide(binary.LittleEndian),
		"UTF-16BE":     wide(binary.BigEndian),
	} {
		for _, eol := range []string{"\n", "\r\n", "\r"} {
			text := "# comment" + eol + "[paths]" + eol + "root = '/srv/données'" + eol
			cfg, err := Parse("f", []byte(encode(text)))
			require.NoError(t, err, "%s %q", name, eol)
			assert.Equal(t, "/srv/données", cfg.Paths.Root, "%s %q", name, eol)
			_, err = Parse("f", []byte(encode(text+"other = 1")))
			assert.ErrorContains(t, err, "f:4: unknown key", "%s %q", name, eol)
		}
	}
}

func TestEquivalentSpellings(t *testing.T) {
	for _, tt := range []struct {
		key, canonical string
		others         []string
	}{
		{"hook.deadline", "'90s'", []string{"90", "90.0", "'90'", "'1.5 min'", "'1m 30s'", "' 90 Seconds '", "'00:01:30'"}},
		{"journal.keep", "'336h'", []string{"'14d'", "'14 days'", "'2w'"}},
		{"volumes.zero_on_delete", "['vg_san']", []string{"'vg_san'", "['/dev/vg_san']", "[' vg_san/']"}},
		{"volumes.zero_on_delete", "['*']", []string{"'*'"}},
		{"scope.exclude", "['vg_san']", []string{"'/dev/vg_san/'"}},
		{"scope.volume_groups", "['vg_san']", []string{"'/dev/vg_san'"}},
		{"log.level", "'warn'", []string{"'WARN'", "'Warning'"}},
		{"locks.release", "'retain'", []string{"'Retain '"}},
		{"migration.leftover", "'report'", []string{"'REPORT'"}},
		{"peers.hosts.b", "'ssh://root@kvm-b:2222'", []string{"' root@kvm-b:2222'", "'qemu+ssh://root@kvm-b:2222/system'"}},
		{"peers.hosts.b", "'ssh://[fd00::2]'", []string{"'fd00::2'", "'[fd00::2]'"}},
	} {
		want, err := Parse("f", []byte(tt.key+" = "+tt.canonical))
		require.NoError(t, err)
		require.NotEqual(t, Default(), want)
		for _, value := range tt.others {
			got, err := Parse("f", []byte(tt.key+" = "+value))
			require.NoError(t, err)
			assert.Equal(t, want, got, "%s = %s", tt.key, value)
		}
	}
}

func TestAmbiguousValuesAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"journal.keep = 8760":                 "specify a unit",
		"journal.keep = '3650'":               "specify a unit",
		"journal.keep = '1M'":                 "invalid duration",
		"hook.deadline = nan":                 "invalid duration",
		"hook.deadline = 90s":                 "must be quoted",
		"log.level = debug":                   "must be quoted",
		"scope.exclude = 'a, b'":              "invalid volume group",
		"scope.exclude = ''":                  "invalid volume group",
		"scope.exclude = '/dev/vg/lv'":        "invalid volume group",
		"scope.exclude = ['vg', '/dev/vg']":   "duplicate entry",
		"peers.hosts.b = 'qemu:///system'":    "not the address of another host",
		"peers.hosts.b = 'host_id 2'":         "not the address of another host",
		"peers.hosts.kvm-b.example = 'kvm-b'": "quote a name that contains dots",
		"[log]\n# caf\xe9\nlevel = 'info'":    "f:2: the file is not valid UTF-8",
	} {
		_, err := Parse("f", []byte(text))
		assert.ErrorContains(t, err, want, text)
	}
}
