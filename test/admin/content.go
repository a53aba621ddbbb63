package admin

// Blocks returns a byte for each MiB of a disk: the value that fills its block, '.' for zeros, or '?'.
func (s State) Blocks(d Disk) (string, error) {
	c, err := s.read(d)
	return string(c), err
}

// BlockOffset returns the position of one of those blocks.
func BlockOffset(n int) int64 { return int64(n)*mib + blockOffset }
