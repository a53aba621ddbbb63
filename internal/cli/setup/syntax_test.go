package setup

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEditLVM(t *testing.T) {
	const section = "local {\n\thost_id = 7\n}\n"
	const filter = "devices { filter = [ \"a|sd[a-z]{2}#\\\"|\", # }\n 'r|}|', ] types = [\"x\",16] }\n"
	for name, tt := range map[string]struct{ before, after string }{
		"empty":             {"", section},
		"no final newline":  {"# end", "# end\n" + section},
		"commented section": {"# local {\n\t# host_id = 0\n# }\n", "# local {\n\t# host_id = 0\n# }\n" + section},
		"trailing comment":  {"local {\n  host_id=12# rack }\n}", "local {\n  host_id=7# rack }\n}"},
		"one line":          {"local{system_id=a}", "local{system_id=a\n\thost_id = 7\n}"},
		"brace on own line": {"  local # x\n  {\n  }\n", "  local # x\n  {\n\thost_id = 7\n  }\n"},
		"CRLF":              {"local {\r\n}\r\n", "local {\r\n\thost_id = 7\r\n}\r\n"},
		"path":              {"local/host_id = 1\n", "local/host_id = 7\n"},
		"quotes":            {"\"local\" { 'host_id' =\n \"1\" }", "\"local\" { 'host_id' =\n 7 }"},
		"duplicates":        {"local { host_id = 10 } local { host_id = 200 }", "local { host_id = 7 } local { host_id = 7 }"},
		"wrong section":     {"host_id = 1 tags { local { host_id = 1 } }\n", "host_id = 1 tags { local { host_id = 1 } }\n" + section},
		"syntax in strings": {filter, filter + section},
		"Latin-1 comment":   {"# f\xfcr {\n", "# f\xfcr {\n" + section},
	} {
		for _, text := range []string{tt.before, tt.after} {
			file, err := parseLVM(text)
			require.NoError(t, err, name)
			assert.Equal(t, tt.after, file.with(keyHostID, "7"), name)
		}
	}
}

func TestInvalidLVMSyntax(t *testing.T) {
	for text, want := range map[string]string{
		"local {\n":            "line 2",
		"# local {\na = 1\n}":  "line 3",
		"local {\na = \"b\n}":  "line 2",
		"local { a = [ 1, 2 }": "line 1",
		"local { a = 1; }":     "line 1",
		"\ufefflocal { }":      "byte order mark",
		"l\x00o\x00":           "UTF-16",
	} {
		_, err := parseLVM(text)
		require.ErrorContains(t, err, want, text)
	}
}

func TestEditSanlock(t *testing.T) {
	for _, tt := range []struct{ before, value, after string }{
		{"#our_host_name = x", "", "#our_host_name = x\nour_host_name = b\n"},
		{"our_host_name=b \r\n", "b", "our_host_name=b \r\n"},
		{"\ufeff  our_host_name = b\r\n", "b", "our_host_name = b\r\n"},
		{"our_host_name = \"a\" # rack 2\n", "a", "# rack 2\nour_host_name = b\n"},
		{"our_host_name =\nio_timeout = 5\n", "", "our_host_name = b\nio_timeout = 5\n"},
		{"our_host_name = a\nour_host_name = c\n", "c", "our_host_name = b\nour_host_name = b\n"},
	} {
		assert.Equal(t, tt.value, sanlockValue(tt.before, "our_host_name"))
		assert.Equal(t, tt.after, setSanlock(tt.before, "our_host_name", "b"))
	}
}

func TestWatchdogOption(t *testing.T) {
	for line, off := range map[string]bool{
		`sanlock_opts="-w 0"`: true, `SANLOCKOPTS='-U sanlock -w0 -G sanlock'`: true,
		`# sanlock_opts="-w 0"`: false, `sanlock_opts="-w 1" # not -w 0`: false, `sanlock_opts="-e kvm-w0"`: false,
	} {
		assert.Equal(t, off, watchdogOff.MatchString(line), line)
	}
}
