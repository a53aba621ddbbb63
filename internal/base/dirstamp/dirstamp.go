// Package dirstamp tells whether a file has been created, replaced or removed in a local directory, without listing it.
package dirstamp

import (
	"time"

	"golang.org/x/sys/unix"
)

// Resolution is the age below which a change may have the same time as the next one, on any file system.
const Resolution = time.Second

// Stamp identifies the entries of a directory. The zero value is never current.
type Stamp struct {
	inode   uint64
	changed int64 // ctime in nanoseconds
}

// Take precedes the listing of a directory. It returns the zero value if the directory has just changed, or cannot be examined.
func Take(dir string) Stamp {
	settled := Settled()
	s := read(dir)
	if s.changed >= settled {
		return Stamp{}
	}
	return s
}

// Settled returns the ctime, in nanoseconds, below which a file cannot change again with the same one.
func Settled() int64 {
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_REALTIME, &now) != nil { // the clock of the files, which no simulation advances
		return 0
	}
	return now.Nano() - Resolution.Nanoseconds()
}

// IsCurrent reports whether the entries of the directory are certainly the same. A file can still have been modified in place.
func (s Stamp) IsCurrent(dir string) bool { return s != Stamp{} && s == read(dir) }

func read(dir string) Stamp {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return Stamp{}
	}
	return Stamp{st.Ino, st.Ctim.Nano()}
}
