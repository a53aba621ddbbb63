package san

import (
	"fmt"
	"os"
	"strconv"
)

// discard imitates blkdiscard(8) on the file behind a device. Discarded blocks have undefined content; here they keep
// their data.
func (c *call) discard() int {
	o, err := parse(c.args, "zeroout/z offset/o= length/l= step/p= force/f verbose/v secure/s")
	if err != nil || len(o.rest) != 1 {
		fmt.Fprintln(&c.err, "blkdiscard: no device specified")
		return 1
	}
	path := o.rest[0]
	real := c.hostPath(path)
	f, err := os.OpenFile(real, os.O_RDWR, 0)
	if err != nil {
		fmt.Fprintf(&c.err, "blkdiscard: cannot open %s: No such file or directory\n", path)
		return 1
	}
	defer func() { _ = f.Close() }()
	defer c.markOpen(real)()
	info, err := f.Stat()
	if err != nil {
		return c.broken(err)
	}
	size, from := info.Size(), number(o.last("offset"), 0)
	n := number(o.last("length"), size-from)
	if from > size {
		fmt.Fprintf(&c.err, "blkdiscard: %s: offset is greater than device size\n", path)
		return 1
	}
	if !o.has("zeroout") {
		return exitOK
	}
	if c.ctx.Err() != nil {
		return exitTerm
	}
	if length := min(n, size-from); length > 0 {
		if err := punch(f, from, length); err != nil {
			return c.broken(err)
		}
	}
	return exitOK
}

func number(s string, otherwise int64) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return otherwise
	}
	return n
}
