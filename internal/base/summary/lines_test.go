package summary

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLines(t *testing.T) {
	recorded := []string{`created snapshot "a; b"`, "kept x (in use; really)", "a;b (c"}
	result := Join(recorded)
	assert.Equal(t, recorded, Lines(result, recorded))
	assert.Equal(t, []string{result}, Lines(result, nil))
	assert.Equal(t, []string{result}, Lines(result, recorded[:2]), "nothing is left out")
	assert.Empty(t, Lines("", nil))
}
