package apparmor

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
)

type parser struct {
	loads int
	err   error
}

func (p *parser) Run(context.Context, run.Cmd) (run.Result, error) {
	p.loads++
	return run.Result{}, p.err
}

const generated = `  "/dev/dm-1" rwk,
  "/dev/dm-10" rk,
  deny "/dev/dm-10" w,
  "/dev/dm-2" rk,
  deny "/dev/dm-2" w,
`

func TestSet(t *testing.T) {
	loader := &parser{}
	p := Profiles{Root: t.TempDir(), Runner: loader, Resolve: func(_ context.Context, path string) (string, error) { return "/dev/dm-" + path, nil }}
	file := p.profile("id") + ".files"
	assert.False(t, p.Confines("id"))
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, []byte(generated), 0o600))
	assert.True(t, p.Confines("id"))
	assert.True(t, p.Covers(t.Context(), "id", "2"))
	assert.False(t, p.Covers(t.Context(), "id", "3"))
	set := func(images map[string]Access) string {
		require.ErrorIs(t, p.Set(t.Context(), "id", images), loader.err)
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		return string(text)
	}

	assert.Equal(t, generated, set(map[string]Access{"1": Write, "2": Read, "*": Read, "3\" r,\n": Read}))
	assert.Zero(t, loader.loads)
	assert.Equal(t, strings.Split(generated, `"/dev/dm-2"`)[0]+`"/dev/dm-2" rwk,`+"\n", set(map[string]Access{"2": Write}))
	assert.Equal(t, generated, set(map[string]Access{"2": Read}))
	assert.Equal(t, 2, loader.loads)

	loader.err = io.EOF
	assert.Equal(t, generated, set(map[string]Access{"1": None}))
	loader.err = nil
	assert.Equal(t, strings.SplitN(generated, "\n", 2)[1], set(map[string]Access{"1": None}))
}
