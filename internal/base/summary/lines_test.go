package summary

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLines(t *testing.T) {
	assert.Equal(t, []string{`created snapshot "a; b"`, "kept x (in use; really)", "a;b (c"}, Lines(`created snapshot "a; b"; kept x (in use; really); a;b (c`))
	assert.Empty(t, Lines(""))
}
