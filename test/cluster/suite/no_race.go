//go:build !race

package suite

const raceOn = false
