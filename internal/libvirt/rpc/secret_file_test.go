package rpc

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSecretFiles(t *testing.T) {
	// The encrypted values were made with 'openssl enc -aes-256-cbc'.
	const (
		key       = "0123456789abcdef0123456789abcdef"
		encrypted = secretDir + "id.aes256cbc"
		sesame    = "aW5pdGlhbCB2ZWN0b3IgMb6+pRUSTjojRBihpt4xqgY="
		block     = "aW5pdGlhbCB2ZWN0b3IgMUmDcafIKuAUJmEjkIKQTdeehC/9POTSGYGimjKlBL8K"
	)
	type files = map[string]string
	for name, tt := range map[string]struct {
		files        files
		want, failed string
	}{
		"before 12.1":    {files{secretDir + "id.base64": "b3Blbi1zZXNhbWU="}, "open-sesame", ""},
		"credential":     {files{encrypted: sesame, credentialFile: key, secretConfig: "#secrets_encryption_key = \"/key\"\n"}, "open-sesame", ""},
		"configured key": {files{encrypted: block, secretConfig: "encrypt_data = 1\nsecrets_encryption_key = \"/key\"\n", "/key": key}, "sixteen bytes ..", ""},
		"ephemeral":      {nil, "", "has not stored its value"},
		"no key":         {files{encrypted: sesame}, "", "is unavailable"},
		"another key":    {files{encrypted: sesame, credentialFile: "x" + key[1:]}, "", "another key"},
		"truncated":      {files{encrypted: sesame[:24], credentialFile: key}, "", "damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			s := secretFiles{t.TempDir(), func(_ context.Context, path string) ([]byte, error) { return os.ReadFile(path) }}
			for path, content := range tt.files {
				require.NoError(t, os.MkdirAll(filepath.Dir(s.root+path), 0o700))
				require.NoError(t, os.WriteFile(s.root+path, []byte(content), 0o600))
			}
			value, err := s.read(t.Context(), "id")
			if assert.Equal(t, tt.want, string(value)); tt.failed != "" {
				assert.ErrorContains(t, err, tt.failed)
			}
		})
	}
}

func TestDespiteInconsistentBitmaps(t *testing.T) {
	bitmaps := []string{"virtlvm-1", "it's foreign"}
	resize := func() error {
		if len(bitmaps) == 0 {
			return nil
		}
		return errors.New("internal error: unable to execute QEMU command 'block_resize': Bitmap '" + bitmaps[0] + "' is inconsistent and cannot be used")
	}
	require.ErrorContains(t, despiteInconsistentBitmaps(resize, func(string) error { return nil }), "is inconsistent")
	require.ErrorContains(t, despiteInconsistentBitmaps(resize, func(string) error { return os.ErrPermission }), "cannot remove")
	require.NoError(t, despiteInconsistentBitmaps(resize, func(name string) error {
		assert.Equal(t, bitmaps[0], name)
		bitmaps = bitmaps[1:]
		return nil
	}))
	assert.ErrorIs(t, despiteInconsistentBitmaps(func() error { return os.ErrClosed }, nil), os.ErrClosed)
}
