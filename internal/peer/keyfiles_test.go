package peer

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/peer/relay"
)

func TestFailureNamesKeyFileInWindowsFormat(t *testing.T) {
	for failure, file := range map[relay.Failure]string{relay.HostKeyUnknown: hostsFile, relay.PermissionDenied: keyFile} {
		for content, hint := range map[string]bool{"key\n": false, "\uFEFFkey\n": true, "key\r\n": true, "\xff\xfek\x00": true} {
			w := where{name: "kvm-b", sshDir: t.TempDir()}
			require.NoError(t, os.WriteFile(filepath.Join(w.sshDir, file), []byte(content), 0o600))
			err := w.explainDial(&relay.DialError{Failure: failure})
			assert.Equal(t, hint, strings.Contains(err.Error(), file+" has a byte order mark"), "%q: %v", content, err)
		}
	}
}

func TestPublicKeyInWindowsFormat(t *testing.T) {
	key, err := parsePublic("\uFEFFssh-ed25519 AAAA\r\n")
	require.NoError(t, err)
	assert.Equal(t, "ssh-ed25519 AAAA", key)
}
