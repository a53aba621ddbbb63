package rclone

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const sample = "\ufeff# off-site\r\n[s3]\r\ntype = s3\r\nsecret_access_key = a=b\r\n\r\n[safe box]\ntype=crypt\nremote = s3:bucket\n" +
	"[short]\ntype = alias\nremote = safe box:site\n[names]\ntype = crypt\nremote = s3:\nno_data_encryption = " +
	"true\n[loop]\ntype = alias\nremote = loop:\n"

func TestConfig(t *testing.T) {
	c, err := ParseConfig(sample)
	require.NoError(t, err)
	for path, want := range map[string]bool{
		"s3:b": false, "safe box:": true, "short:x": true, "names:": false, "loop:": false, "/srv": false,
	} {
		assert.Equal(t, want, c.Encrypted(path), path)
	}
	for given, want := range map[string]string{
		"s3:": "s3:", "s3:.": "s3:", "s3:a//b/": "s3:a/b", ":local:/srv/x/": "/srv/x", "/srv": "/srv",
		"s3": "s3:", "other": "", "other:": "", "-v:": "", "s3,endpoint=secret:": "", ":s3,key=secret:": "", ":local:x": "", "s3:a\nb": "",
	} {
		got, err := c.Clean(given)
		if assert.Equal(t, want, got, given); want == "" {
			require.Error(t, err)
			assert.NotContains(t, err.Error(), "secret")
		}
	}
	for _, bad := range []string{
		"RCLONE_ENCRYPT_V0:\nsecret", "key = secret", "[a]\nsecret", "[a]\nkey = secret", "[a]\ntype=s3\n[a]\ntype=s3", "[a\ntype=s3",
		"[a]\ntype = \"s3\"",
	} {
		_, err := ParseConfig(bad)
		require.Error(t, err, bad)
		assert.NotContains(t, err.Error(), "secret")
	}
}

func TestFailures(t *testing.T) {
	r := Remote{Path: t.TempDir(), Config: os.DevNull}
	s, err := r.Open(t.Context())
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, os.WriteFile(filepath.Join(r.Path, "file"), nil, 0o600))
	require.ErrorContains(t, s.Write(t.Context(), "file/below", 1, strings.NewReader("x")), "not a directory")
	broken := errors.New("broken")
	require.ErrorIs(t, s.Write(t.Context(), "dir/short", 100, io.MultiReader(strings.NewReader("x"), iotest.ErrReader(broken))), broken)

	_, err = Remote{Path: "unknown:", Config: os.DevNull}.Dirs(t.Context(), "")
	require.ErrorContains(t, err, "didn't find section")
}

func TestErrorsQuoteOneEntry(t *testing.T) {
	for text, want := range map[string]string{
		"ERROR : first\nFailed to lsjson: Get \"https://user:secret@example.com/b?key=secret\": refused\n": "Get https://example.com: refused",
		"<3>ERROR : first\n<3>ERROR : : second\n<7>DEBUG : secret\nmore of it\n":                           "second",
		"2027/01/02 03:04:05 NOTICE: Failed to lsjson with 2 errors: last error was: denied\n":             "denied",
		"ERROR : request failed\ncaused by: timeout\n":                                                     "request failed caused by: timeout",
	} {
		log := &messages{}
		_, err := io.Copy(log, iotest.OneByteReader(strings.NewReader(text)))
		require.NoError(t, err)
		assert.Equal(t, want, log.last())
	}
}

func TestRefreshedTokensAreKept(t *testing.T) {
	const stored, refreshed = "[a]\ntype = box\ntoken = first\n", "[a]\ntype = box\ntoken = second\n"
	const added, replaced = "[b]\ntype = box\ntoken = first\n", "[a]\ntype = box\ntoken = third\n"
	assert.Equal(t, refreshed, KeepTokens(stored, stored, refreshed))
	assert.Equal(t, refreshed+added, KeepTokens(stored+added, stored, refreshed))
	assert.Equal(t, replaced, KeepTokens(replaced, stored, refreshed))
	assert.Equal(t, stored, KeepTokens(stored, stored, "damaged"))
}

func TestUnusedSessionStaysOpen(t *testing.T) {
	t.Parallel()
	s, err := Remote{Path: t.TempDir(), Config: os.DevNull}.Open(t.Context())
	require.NoError(t, err)
	defer s.Close()
	time.Sleep(12 * time.Second) // rclone's timeout is fixed
	require.NoError(t, s.Write(t.Context(), "dir/file", 1, strings.NewReader("x")))
}
