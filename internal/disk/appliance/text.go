package appliance

import (
	"bytes"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
)

// declaredEncoding matches both an XML declaration and the key .encoding of a VMX file.
var declaredEncoding = regexp.MustCompile(`(?i)encoding\s*=\s*["']([\w-]+)`)

// decodeText converts a descriptor or manifest to UTF-8 with Unix line ends. The bytes take precedence over the
// declaration, which editors do not update.
func decodeText(data []byte) string {
	var from encoding.Encoding
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe")), len(data) > 1 && data[1] == 0:
		from = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case bytes.HasPrefix(data, []byte("\xfe\xff")), len(data) > 1 && data[0] == 0:
		from = unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	case utf8.Valid(data):
		return withUnixLines(strings.TrimPrefix(string(data), "\ufeff"))
	default:
		from = charmap.Windows1252
		if m := declaredEncoding.FindSubmatch(data); m != nil && !bytes.HasPrefix(bytes.ToLower(m[1]), []byte("utf")) {
			if declared, err := htmlindex.Get(string(m[1])); err == nil {
				from = declared
			}
		}
	}
	text, _ := from.NewDecoder().Bytes(data) //nolint:errcheck // decoders replace what is invalid
	return withUnixLines(string(text))
}

func withUnixLines(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(strings.TrimRight(text, "\x00\x1a"), "\r\n", "\n"), "\r", "\n")
}
