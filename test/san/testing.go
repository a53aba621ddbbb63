package san

import (
	"os"
)

// TB is the part of testing.TB that New needs.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
	Cleanup(func())
}

// New creates a SAN that is removed at the end of the test. It uses tmpfs if possible, because an activation creates
// many small files.
func New(tb TB, o Options) *SAN {
	tb.Helper()
	parent := ""
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		parent = "/dev/shm"
	}
	dir, err := os.MkdirTemp(parent, "virtlvm-san-")
	if err != nil && parent != "" {
		dir, err = os.MkdirTemp("", "virtlvm-san-")
	}
	if err != nil {
		tb.Fatalf("cannot make a folder for a SAN: %v", err)
	}
	s, err := Create(dir, o)
	if err != nil {
		_ = os.RemoveAll(dir)
		tb.Fatalf("%v", err)
	}
	tb.Cleanup(func() {
		_ = s.Close()
		_ = os.RemoveAll(dir)
	})
	return s
}
