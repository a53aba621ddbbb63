package hostfile

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sys/unix"
)

func TestLockConflicts(t *testing.T) {
	for errno, want := range map[unix.Errno]bool{unix.EAGAIN: true, unix.EACCES: true, unix.ENOLCK: false, unix.EIO: false} {
		assert.Equal(t, want, conflicts(describe("lock", "/share/.lock", errno)), errno)
	}
}
