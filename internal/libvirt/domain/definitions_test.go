package domain

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/dirstamp"
)

func TestSelectFindsAGuestWithoutListingAll(t *testing.T) {
	t.Parallel()
	const otherUUID = "99999999-2222-4333-8444-555555555555"
	dir := t.TempDir()
	write := func(name, doc string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".xml"), []byte(doc), 0o600))
	}
	var c Definitions
	selected := func(name, uuid string) (names []string) {
		all, err := c.Select(dir, name, uuid)
		require.NoError(t, err)
		for _, d := range all {
			names = append(names, d.Name)
		}
		return names
	}
	write("vm1", domainWith(""))
	write("vm2", strings.NewReplacer("vm1", "vm2", uuid, otherUUID).Replace(domainWith("")))
	write("bad", "<domain")
	time.Sleep(dirstamp.Resolution + 50*time.Millisecond)
	assert.Equal(t, []string{"bad", "vm1"}, selected("vm1", ""))

	listing := c.last.Load()
	assert.Equal(t, []string{"bad", "vm1", "vm2"}, selected("vm1", otherUUID))
	assert.Equal(t, []string{"bad"}, selected("vm3", ""))
	write("vm1", "<domain")
	all, err := c.Select(dir, "", uuid)
	require.NoError(t, err)
	assert.Error(t, all[1].Err, "damage in place")
	assert.Same(t, listing, c.last.Load())

	require.NoError(t, os.Remove(filepath.Join(dir, "vm1.xml")))
	write("vm3", strings.ReplaceAll(domainWith(""), "vm1", "vm3"))
	assert.Equal(t, []string{"bad", "vm3"}, selected("", uuid))
}
