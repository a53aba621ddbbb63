package domain

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPoolDirectories(t *testing.T) {
	running, defined := t.TempDir(), t.TempDir()
	for _, p := range []struct{ dir, kind, name string }{
		{running, "netfs", "mounted"}, {running, "logical", "vg"}, {defined, "netfs", "unmounted"}, {defined, "dir", "images"},
	} {
		doc := fmt.Sprintf("<pool type='%s'><name>%s</name><target><path>/%[2]s/</path></target></pool>", p.kind, p.name)
		require.NoError(t, os.WriteFile(p.dir+"/"+p.name+".xml", []byte(doc), 0o600))
	}
	r := Resolver{PoolDirs: []string{running, defined}}
	assert.Equal(t, []string{"/images", "/mounted"}, r.PoolDirectories())
}
