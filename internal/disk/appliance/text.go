package appliance

import (
	"bytes"
	"fmt"
	"regexp"

	"golang.org/x/text/encoding/htmlindex"

	"virtlvm/internal/base/plaintext"
)

// declaredEncoding matches both an XML declaration and the key .encoding of a VMX file.
var declaredEncoding = regexp.MustCompile(`(?im)^\s*(?:<\?xml[^>]*\s|\.)encoding\s*=\s*["']([\w-]+)`)

// decodeText returns the text of a descriptor or manifest.
func decodeText(data []byte) (string, error) {
	declaration := declaredEncoding.FindSubmatch(data)
	// .NET declares UTF-16 in files that it saves as UTF-8. A declaration in real UTF-16 does not match.
	if declaration == nil || bytes.HasPrefix(bytes.ToLower(declaration[1]), []byte("utf")) {
		return plaintext.Decode(data)
	}
	declared, err := htmlindex.Get(string(declaration[1]))
	if err != nil {
		return "", fmt.Errorf("its encoding %s is unknown; convert it to UTF-8 with iconv, and declare that", declaration[1])
	}
	return plaintext.DecodeAs(data, declared)
}
