package layout

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func sample(width int) string {
	return Table([]string{"GUEST", "JOB", "STATE", "NOTE"}, [][]string{
		{"机器", Empty, "running", "the volume is locked by another host"},
		{"vm2", Empty, "paused", Empty},
	}, width)
}

func TestTable(t *testing.T) {
	for width, want := range map[int]string{
		0:  "GUEST  JOB  STATE    NOTE\n机器   -    running  the volume is locked by another host\nvm2    -    paused   -\n",
		44: "GUEST  STATE    NOTE\n机器   running  the volume is locked by\n                another host\nvm2    paused   -\n",
		30: "GUEST  STATE\n机器   running\n    note: the volume is locked\n    by another host\nvm2    paused\n",
	} {
		assert.Equal(t, want, sample(width))
	}
}

func TestTableKeepsRowsOnOneLine(t *testing.T) {
	headings, rows := []string{"A", "B?", "C??", "D?", "E"}, [][]string{{"aaa", "bbb", "ccc", "ddd", "eee"}}
	for width, want := range map[int]string{
		0:  "A    B    C    D    E\naaa  bbb  ccc  ddd  eee\n",
		19: "A   B   C   D   E\naaa bbb ccc ddd eee\n",
		18: "A    B    D    E\naaa  bbb  ddd  eee\n",
		11: "A   B   E\naaa bbb eee\n",
		8:  "A    E\naaa  eee\n",
	} {
		assert.Equal(t, want, Table(headings, rows, width))
	}
}

func TestTableFitsEveryWidthWithoutLoss(t *testing.T) {
	for width := 4; width < 70; width++ {
		text := sample(width)
		for line := range strings.SplitSeq(text, "\n") {
			require.LessOrEqual(t, Width(line), width, text)
		}
		for _, value := range []string{"机器", "running", "paused", "thevolumeislockedbyanotherhost"} {
			require.Contains(t, strings.Join(strings.Fields(text), ""), value)
		}
	}
}
