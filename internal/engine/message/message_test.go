package message

import (
	"strings"
	"testing"

	"virtlvm/internal/api"

	"github.com/stretchr/testify/assert"
)

func TestQuote(t *testing.T) {
	for in, want := range map[string]string{"vm1": "vm1", "": `""`, "a b": `"a b"`, "a\n": `"a\n"`, "it's": `"it's"`, "\xff": `"\xff"`} {
		assert.Equal(t, want, Quote(in))
	}
}

func TestShortening(t *testing.T) {
	assert.Equal(t, "a b", api.OneLine(" a\n\tb "))
	assert.Equal(t, "a?", Clip("a\x00\xff"))
	assert.Equal(t, strings.Repeat("x", 4096)+"... (5000 bytes)", Clip(strings.Repeat("x", 5000)))
	assert.Equal(t, "a, b, c, d, e and 2 more", List(strings.Fields("a b c d e f g")))
}
