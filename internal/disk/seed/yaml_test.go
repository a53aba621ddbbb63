package seed

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

// The verdicts are those of PyYAML's SafeLoader. 0 means accepted.
func TestUserDataIsJudgedLikeCloudInit(t *testing.T) {
	for text, line := range map[string]int{
		"packages: [a]\t# b":                  2,
		"a: 1\nb:\tc":                         3,
		"a: b\tc":                             2,
		"a: \"b\tc\"\nd: 'e\t'\n# f\tg":       0,
		"a: |\n  b\tc\n  \td":                 0,
		"a: '\t'\nb: c\t":                     3,
		"a: b\n\t\nc: d":                      3,
		"password: !Example1":                 2,
		"password: '!Example1'":               0,
		"a: 1\npassword: *Example1":           3,
		"a: !!binary\n  aGVsbG8g\n  d29ybGQK": 0,
		"a: 1\na: 2":                          0,
		"a: {{ b }}":                          2,
		"a: 2026-13-01":                       2,
		"a: =":                                2,
		"a: 1\n---\nb: 2":                     3,
		"---\na: &x {b: 1}\nc: {<<: *x}\n...": 0,
		"":                                    0,
		"a: !!python/object:os.x {}":          2,
		"a: [http://x/y, b:c]":                0,
		"a: @b":                               2,
	} {
		if err := checkUserData("#cloud-config\n" + text + "\n"); line == 0 {
			assert.NoError(t, err, text)
		} else if assert.ErrorContains(t, err, fmt.Sprint("line ", line), text) {
			assert.NotContains(t, err.Error(), "Example1")
		}
	}
	const mime = "Content-Type: multipart/mixed; boundary=B\n"
	assert.ErrorContains(t, checkUserData(mime), "MIME-Version")
	assert.NoError(t, checkUserData("From nobody\n"+mime+"MIME-Version: 1.0\n"))
	assert.ErrorContains(t, checkUserData("## template:jinja\n#cloud-config\n"), "line 1")
	assert.NoError(t, checkUserData("## template: jinja\n#cloud-config\na: {{ b }}\n"))
}
