package definition

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// slowLibvirt takes a minute to write the definition of vm1.
type slowLibvirt struct {
	Libvirt
	path string
}

func (l slowLibvirt) Define(_ context.Context, xml string) error {
	time.Sleep(time.Minute)
	return os.WriteFile(l.path, []byte(xml), 0o600)
}

// withGuest returns a host on which vm1 has the definition "a", and the path of that file.
func withGuest(t *testing.T) (Local, string) {
	dir := t.TempDir()
	path := filepath.Join(dir, "vm1.xml")
	require.NoError(t, os.WriteFile(path, []byte("a"), 0o600))
	return Local{Libvirt: slowLibvirt{path: path}, Dir: dir, Turns: &Turns{}}, path
}

func rewrite(ctx context.Context, l Local, change func(present string) string) error {
	return l.Change(ctx, "uuid", func(turn *Turn) error {
		_, err := turn.Rewrite(ctx, "vm1", func(present []byte) ([]byte, error) { return []byte(change(string(present))), nil })
		return err
	})
}

func appending(suffix string) func(string) string {
	return func(present string) string { return present + suffix }
}

func assertDefined(t *testing.T, path, want string) {
	t.Helper()
	doc, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Equal(t, want, string(doc))
}

func TestChangesOfAGuestTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, path := withGuest(t)
		var changes sync.WaitGroup
		for range 3 {
			changes.Go(func() { assert.NoError(t, rewrite(t.Context(), local, appending("b"))) })
		}

		synctest.Wait()
		began := time.Now()
		require.NoError(t, local.Change(t.Context(), "another guest", func(*Turn) error { return nil }))
		assert.Zero(t, time.Since(began))

		changes.Wait()
		assertDefined(t, path, "abbb")
	})
}

func TestATurnLastsUntilLibvirtHasAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, path := withGuest(t)
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.Equal(t, api.KindUnknown, api.KindOf(rewrite(impatient, local, appending("b"))))

		require.NoError(t, rewrite(t.Context(), local, appending("c")))
		assertDefined(t, path, "abc")
	})
}

func TestAnEditWithVirshIsNotOverwritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, path := withGuest(t)
		require.NoError(t, rewrite(t.Context(), local, func(present string) string {
			require.NoError(t, os.WriteFile(path, []byte("virsh"), 0o600))
			return present + "b"
		}))
		assertDefined(t, path, "virshb")

		err := rewrite(t.Context(), local, func(present string) string {
			require.NoError(t, os.WriteFile(path, []byte(present+"!"), 0o600))
			return "never"
		})
		assert.ErrorIs(t, err, ErrChanged)
	})
}
