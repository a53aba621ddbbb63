package jsondoc

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type document struct {
	Version int              `json:"version"`
	Name    string           `json:"name,omitempty"`
	Entries map[string]entry `json:"entries,omitempty"`
}

type entry struct {
	Count int `json:"count,omitempty"`
}

func fileWith(t *testing.T, content string) File[document] {
	f := File[document]{Path: filepath.Join(t.TempDir(), "state.json"), Version: 1}
	require.NoError(t, os.WriteFile(f.Path, []byte(content), 0o600))
	return f
}

func TestFileRoundTrip(t *testing.T) {
	for _, volatile := range []bool{false, true} {
		f := File[document]{Path: filepath.Join(t.TempDir(), "new", "state.json"), Version: 1, Volatile: volatile}
		_, found, err := f.Read()
		require.NoError(t, err)
		assert.False(t, found)
		require.NoError(t, f.Remove())

		want := document{Version: 1, Name: "web1"}
		require.NoError(t, f.Write(want))
		got, found, err := f.Read()
		require.NoError(t, err)
		assert.True(t, found)
		assert.Equal(t, want, got)
		info, err := os.Stat(f.Path)
		require.NoError(t, err)
		assert.Equal(t, os.FileMode(0o600), info.Mode())

		require.NoError(t, f.Remove())
		assert.NoFileExists(t, f.Path)
	}
}

func TestNewerFileIsKept(t *testing.T) {
	const content = `{"version":2,"name":["another","type"]}`
	f := fileWith(t, content)

	_, _, err := f.Read()
	require.ErrorIs(t, err, ErrNewer)
	require.EqualError(t, err, "cannot read "+f.Path+": it has version 2, from a newer release; upgrade virtlvm on this host")
	require.ErrorIs(t, f.Write(document{Version: 1}), ErrNewer)
	require.ErrorIs(t, f.Remove(), ErrNewer)

	kept, err := os.ReadFile(f.Path)
	require.NoError(t, err)
	assert.Equal(t, content, string(kept))
}

func TestDamagedFileCanBeReplaced(t *testing.T) {
	for _, content := range []string{``, `null`, `[]`, `{}`, `{"version":"1"}`, `{"version":1,"secret`, `{"version":1,"name":7}`} {
		f := fileWith(t, content)
		got, found, err := f.Read()
		require.ErrorIs(t, err, ErrDamaged, content)
		assert.NotContains(t, err.Error(), "secret")
		assert.False(t, found)
		assert.Zero(t, got)
		require.NoError(t, f.Write(document{Version: 1}))
	}
}

func TestUnreadableFileIsNotAbsent(t *testing.T) {
	f := File[document]{Path: t.TempDir(), Version: 1}
	_, _, err := f.Read()
	require.EqualError(t, err, "cannot read "+f.Path+": is a directory")
	require.Error(t, f.Remove())
	assert.DirExists(t, f.Path)
}

func TestWriteNeedsTheVersion(t *testing.T) {
	require.ErrorContains(t, fileWith(t, `{"version":1}`).Write(document{}), "lacks version 1")
}

func TestRewriteKeepsUnknownFields(t *testing.T) {
	for name, test := range map[string]struct {
		previous string
		doc      document
		want     string
	}{
		"at the top, with the exact number": {
			`{"version":1,"name":"a","size":9007199254740993}`,
			document{Version: 1, Name: "b"},
			`{"name":"b","size":9007199254740993,"version":1}`,
		},
		"in an entry that changes": {
			`{"version":1,"entries":{"a":{"count":1,"extra":[1]}}}`,
			document{Version: 1, Entries: map[string]entry{"a": {Count: 2}, "b": {}}},
			`{"entries":{"a":{"count":2,"extra":[1]},"b":{}},"version":1}`,
		},
		"not in an entry that is removed": {
			`{"version":1,"entries":{"a":{"extra":1},"b":{}}}`,
			document{Version: 1, Entries: map[string]entry{"b": {}}},
			`{"version":1,"entries":{"b":{}}}`,
		},
		"not a known field that is cleared": {
			`{"version":1,"Name":"a","entries":{"a":{"count":1}}}`,
			document{Version: 1, Entries: map[string]entry{"a": {}}},
			`{"version":1,"entries":{"a":{}}}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Rewrite([]byte(test.previous), &test.doc)
			require.NoError(t, err)
			assert.Equal(t, test.want, string(got))
		})
	}
}
