package sweep

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
)

func TestEachRecoveryIsSwept(t *testing.T) {
	var swept []string
	for _, op := range Operations() {
		swept = append(swept, op.kind)
	}
	for _, declared := range all.Types(deps.Deps{}) {
		if r := declared.Recovery; r.Intent != nil || r.Volume != nil || r.Chain != nil {
			assert.Contains(t, swept, declared.Name, "add an operation for this type")
		}
	}
}

func TestLedgerFindsLostWrites(t *testing.T) {
	for name, c := range map[string]struct {
		blocks []byte
		want   string
	}{
		"complete":          {[]byte{0, 3, 2, 3, 0}, ""},
		"unconfirmed write": {[]byte{0, 4, 2, 3, 4}, ""},
		"hole":              {[]byte{0, 3, 0, 3, 0}, "writes [2] are lost"},
		"old content":       {[]byte{0, 2, 2, 3, 0}, "still has write 2"},
	} {
		l := ledger{requested: 4, flushed: []byte{2, 3}}
		if err := l.check(c.blocks); c.want == "" {
			assert.NoError(t, err, name)
		} else {
			assert.ErrorContains(t, err, c.want, name)
		}
	}
}
