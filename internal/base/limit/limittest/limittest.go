// Package limittest measures what a parser costs. It uses processor time and allocations, which do not depend on the machine's load.
// Both are those of the whole process, so its callers must not run in parallel.
package limittest

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The most that a refusal may cost. Memory counts garbage too, so it is an upper bound on growth.
const (
	refusalMemory = 100 << 20
	refusalTime   = 2 * time.Second
)

func measure(t testing.TB, parse func()) (allocated uint64, spent time.Duration) {
	var before, after runtime.MemStats
	var began, ended syscall.Rusage
	runtime.ReadMemStats(&before)
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &began))
	parse()
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &ended))
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc, time.Duration(ended.Utime.Nano()-began.Utime.Nano()) / slowdown
}

// Refuses asserts that parse fails cheaply, with an error that contains the name of a limit.
func Refuses(t testing.TB, limit string, parse func() error) {
	t.Helper()
	var err error
	allocated, spent := measure(t, func() { err = parse() })
	assert.ErrorContains(t, err, limit)
	assert.Less(t, allocated, uint64(refusalMemory)*slowdown, "bytes allocated")
	assert.Less(t, spent, refusalTime, "processor time")
	t.Logf("%s: %d MiB, %v", limit, allocated>>20, spent)
}

// Linear asserts that the cost of parse is proportional to the size of its input, in bytes.
func Linear(t testing.TB, size int, parse func()) {
	t.Helper()
	const baseMemory, memoryPerByte, timePerByte = 16 << 20, 1 << 10, 5 * time.Microsecond
	allocated, spent := measure(t, parse)
	allowed := uint64(baseMemory+memoryPerByte*size) * slowdown //nolint:gosec // a length
	require.Less(t, allocated, allowed, "bytes allocated for %d bytes", size)
	require.Less(t, spent, refusalTime+timePerByte*time.Duration(size), "processor time for %d bytes", size)
}
