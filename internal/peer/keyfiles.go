package peer

import (
	"bytes"
	"fmt"
	"os"
)

// encodingHint returns a note to append to an ssh failure if a key file was saved in a Windows format.
// OpenSSH reads these files itself and does not report this cause.
func encodingHint(path string) string {
	data, _ := os.ReadFile(path) //nolint:errcheck // the ssh error covers an unreadable file
	if !bytes.ContainsAny(data, "\uFEFF\r\x00") {
		return ""
	}
	return fmt.Sprintf("; %s has a byte order mark or Windows line endings, which ssh may reject (convert it with dos2unix)", path)
}
