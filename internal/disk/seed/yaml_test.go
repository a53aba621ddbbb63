package seed

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The verdicts are those of PyYAML's SafeLoader. 0 means accepted.
func TestUserDataIsJudgedLikeCloudInit(t *testing.T) {
	for text, line := range map[string]int{
		"packages: [a]\t# b":                     2,
		"a: 1\nb:\tc":                            3,
		"a: b\tc":                                2,
		"a: \"b\tc\"\nd: 'e\t'\n# f\tg":          0,
		"a: |\n  b\tc\n  \td":                    0,
		"a: '\t'\nb: c\t":                        3,
		"a: b\n\t\nc: d":                         3,
		"password: !Example1":                    2,
		"password: '!Example1'":                  0,
		"a: 1\npassword: *Example1":              3,
		"a: !!binary\n  aGVsbG8g\n  d29ybGQK":    0,
		"a: 1\na: 2":                             0,
		"a: {{ b }}":                             2,
		"a: 2026-13-01":                          2,
		"a: =":                                   2,
		"a: 1\n---\nb: 2":                        3,
		"---\na: &x {b: 1}\nc: {<<: *x}\n...":    0,
		"":                                       0,
		"a: !!python/object:os.x {}":             2,
		"a: [http://x/y, b:c]":                   0,
		"a: 52:54:00:12:34:56":                   2,
		"a: ['22:22', 52:54:00:12:34:5a, 02:00]": 0,
		"a: [02:00:00:12:34:56, 52:54:00:12:34:60]":    0,
		"a: [2001:0:0:0:0:0:0:1]":                      2,
		"password: 0123":                               2,
		"password: 123456\nssh_pwauth: no":             0,
		"runcmd:\n- chmod 0644 a\n- [chmod, 0644, a]":  4,
		"runcmd: [[sleep, 1.5], [ip, l, s, 'on']]":     0,
		"packages: [[a, 1.10]]":                        2,
		"a: {permissions: 644}":                        2,
		"a: [{permissions: 0644}, {permissions: 420}]": 0,
		"a: @b": 2,
	} {
		if err := checkUserData("#cloud-config\n" + text + "\n"); line == 0 {
			assert.NoError(t, err, text)
		} else if assert.ErrorContains(t, err, fmt.Sprint("line ", line), text) {
			assert.NotContains(t, err.Error(), "Example1")
		}
	}
	assert.ErrorContains(t, checkUserData("H4sIAAAAAAAA"), "base64")
	const mime = "Content-Type: multipart/mixed; boundary=B\n"
	assert.ErrorContains(t, checkUserData(mime), "MIME-Version")
	assert.NoError(t, checkUserData("From nobody\n"+mime+"MIME-Version: 1.0\n"))
	assert.ErrorContains(t, checkUserData("## template:jinja\n#cloud-config\n"), "line 1")
	assert.NoError(t, checkUserData("## template: jinja\n#cloud-config\na: {{ b }}\n"))
}

func TestPastedKeyReachesTheSeedInPlainText(t *testing.T) {
	const blob = "AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	pasted := Content{SSHKeys: []string{"ssh-ed25519\u00a0" + blob[:9] + "\u200b" + blob[9:] + "\u202fme"}}
	require.NoError(t, pasted.Check())
	image, err := pasted.Image()
	require.NoError(t, err)
	stored, err := Parse(image)
	require.NoError(t, err)
	assert.Equal(t, []string{"ssh-ed25519 " + blob + " me"}, stored.SSHKeys)
	assert.True(t, pasted.SameData(stored))
}
