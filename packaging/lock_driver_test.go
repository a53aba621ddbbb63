package packaging

import (
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/gate"
)

// wrapperRig has the wrapper of the lock driver, and stand-ins for libvirt and its own drivers.
type wrapperRig struct {
	*testing.T
	dir string
}

func newWrapperRig(t *testing.T) wrapperRig {
	t.Helper()
	r := wrapperRig{t, t.TempDir()}
	require.NoError(t, os.MkdirAll(r.path("libvirt/lock-driver"), 0o700))
	r.compile("lockd.so", "lockd.c", "-Wall", "-Wextra", "-Werror", "-DSOCKET_PATH="+strconv.Quote(r.path("s")))
	require.NoError(t, os.Symlink("lockd.so", r.path("sanlock.so")))
	r.compile("libvirt.so", "testdata/libvirt.c")
	r.gcc("-o", r.path("libvirtd"), r.path("libvirt.so"))
	return r
}

func (r wrapperRig) path(name string) string { return filepath.Join(r.dir, name) }

func (r wrapperRig) gcc(args ...string) {
	out, err := exec.CommandContext(r.Context(), "gcc", args...).CombinedOutput()
	require.NoError(r, err, "%s", out)
}

func (r wrapperRig) compile(library, source string, flags ...string) {
	source = filepath.Join("../hooks/lock-driver", source)
	require.FileExists(r, source) // also ties the test cache to it
	r.gcc(append(flags, "-shared", "-fPIC", "-o", r.path(library), source, "-ldl")...)
}

func (r wrapperRig) acquire(driver, job string) (string, error) {
	out, err := exec.CommandContext(r.Context(), r.path("libvirtd"), r.path(driver), job).CombinedOutput()
	return string(out), err
}

func (r wrapperRig) prints(want, driver, job string) {
	r.Helper()
	out, err := r.acquire(driver, job)
	require.NoError(r, err, out)
	assert.Equal(r, want, out)
}

// serve runs the gate until the test ends.
func (r wrapperRig) serve() *gate.Gate {
	g := &gate.Gate{Store: gate.StoreIn(r.dir), Log: slog.New(slog.DiscardHandler)}
	listener, err := net.Listen("unix", r.path("s"))
	require.NoError(r, err)
	var serving sync.WaitGroup
	serving.Go(func() { assert.NoError(r, g.Serve(r.Context(), listener)) })
	r.Cleanup(func() {
		assert.NoError(r, listener.Close())
		serving.Wait()
	})
	return g
}

const throughStock = "id 0x7\nstock acquire\n"

func TestWrapperRegistersAForkWithoutLibvirtsClient(t *testing.T) {
	t.Parallel()
	r := newWrapperRig(t)
	r.compile("libvirt/lock-driver/lockd.so", "testdata/stock.c")
	r.prints(throughStock, "lockd.so", "fork") // which reports that nobody listens

	const uuid = "11220000-0000-0000-0000-000000000000"
	g := r.serve()
	_, err := g.Store.Update(uuid, func(s *gate.State) { s.Arrival = &gate.Arrival{} })
	require.NoError(t, err)
	r.prints("id 0x7\nconnected\n", "lockd.so", "fork")
	state, err := g.Store.Read(uuid)
	require.NoError(t, err)
	assert.True(t, state.Arrival.Launched)

	r.prints("id 0x766c7604\nstock acquire\n", "lockd.so", "resume")
	r.prints("id 0x766c7605\nstock acquire\n", "lockd.so", "pause")
	r.prints("id 0x766c7602\nstock acquire\n", "lockd.so", "remoteDispatchDomainCheckpointDelete")
	r.prints("id 0x766c7603\nstock acquire\n", "lockd.so", "remoteDispatchDomainBlockCommit")
	r.prints(throughStock, "lockd.so", "remoteDispatchDomainBlockCopy")
}

func TestWrapperPassesOtherDriversOnUnchanged(t *testing.T) {
	t.Parallel()
	r := newWrapperRig(t)
	r.serve()
	out, err := r.acquire("lockd.so", "fork")
	require.EqualError(t, err, "exit status 1", "libvirt fails in the same way without the wrapper")
	assert.Contains(t, out, "lockd.so: cannot open shared object file")

	r.compile("libvirt/lock-driver/sanlock.so", "testdata/stock.c")
	r.prints(throughStock, "sanlock.so", "fork")
	for _, laterRelease := range []string{"-DVERSION=1001000", "-DEXTRA"} {
		r.compile("libvirt/lock-driver/lockd.so", "testdata/stock.c", laterRelease)
		r.prints(throughStock, "lockd.so", "fork")
	}
}
