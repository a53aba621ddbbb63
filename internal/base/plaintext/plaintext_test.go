package plaintext

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/charmap"
)

func TestDecode(t *testing.T) {
	for name, data := range map[string]string{
		"UTF-8":        "é\nb\n",
		"BOM and CRLF": "\uFEFFé\r\nb\r\n",
		"CR":           "é\rb\r",
		"concatenated": "\uFEFFé\r\n\uFEFFb\n",
		"UTF-16LE":     "\xff\xfe\xe9\x00\r\x00\n\x00b\x00\n\x00",
		"UTF-16BE":     "\xfe\xff\x00\xe9\x00\n\x00b\x00\n",
	} {
		text, err := Decode([]byte(data))
		require.NoError(t, err, name)
		assert.Equal(t, "é\nb\n", text, name)
	}
}

func TestDecodeGuessesNothing(t *testing.T) {
	for data, want := range map[string]string{"a\ncaf\xe9": "line 2 is not UTF-8", "\uFEFF\xe9": "line 1", "a\x00b\x00": "NUL bytes"} {
		_, err := Decode([]byte(data))
		assert.ErrorContains(t, err, want)
	}
}

func TestByteOrderMarkOverridesTheDeclaration(t *testing.T) {
	for _, data := range []string{"caf\xe9", "\uFEFFcafé"} {
		text, err := DecodeAs([]byte(data), charmap.Windows1252)
		require.NoError(t, err)
		assert.Equal(t, "café", text)
	}
}
