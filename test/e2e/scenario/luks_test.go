//go:build e2e

package scenario

// untilCalibrated returns a shell command that repeats one which creates an encrypted image. Before QEMU 10, the benchmark
// of the key derivation fails at random on a fast CPU.
func untilCalibrated(command string) string {
	return "{ attempt=1; until " + command + "; do [ $((attempt += 1)) -le 20 ] || exit 1; done; }"
}
