// Package plaintext decodes the text files that users write.
package plaintext

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// lineEnds makes each line end with LF. Concatenated files have a byte order mark at the start of each part.
var lineEnds = strings.NewReplacer("\r\n\uFEFF", "\n", "\n\uFEFF", "\n", "\r\uFEFF", "\n", "\r\n", "\n", "\r", "\n")

// EncodingError is about the first line of a file that is not UTF-8.
type EncodingError struct{ Line int }

func (e EncodingError) Error() string {
	return fmt.Sprintf("line %d is not UTF-8 text; convert the file with iconv", e.Line)
}

// Decode returns the text of a file in UTF-8 or, with a byte order mark, in UTF-16.
func Decode(data []byte) (string, error) { return DecodeAs(data, encoding.Nop) }

// DecodeAs is Decode for a file that declares its encoding. A byte order mark takes precedence, because editors do not update
// the declaration.
func DecodeAs(data []byte, declared encoding.Encoding) (string, error) {
	decoded, _, err := transform.Bytes(unicode.BOMOverride(declared.NewDecoder()), data)
	if err != nil {
		return "", fmt.Errorf("the file cannot be decoded (%w); save it as UTF-8", err)
	}
	decoded = bytes.TrimRight(decoded, "\x00\x1a") // the padding of a block, and the end-of-file mark of DOS
	if bytes.IndexByte(decoded, 0) >= 0 {
		return "", errors.New("the file contains NUL bytes; save it as UTF-8 text")
	}

	text := strings.TrimLeft(lineEnds.Replace(string(decoded)), "\uFEFF")
	number := 0
	for line := range strings.Lines(text) {
		number++
		if !utf8.ValidString(line) {
			return "", EncodingError{Line: number}
		}
	}
	return text, nil
}
