//go:build race

package limittest

// slowdown allows for the race detector, which also makes sync.Pool drop its items.
const slowdown = 30
