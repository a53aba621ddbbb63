//go:build !race

package limittest

const slowdown = 1
