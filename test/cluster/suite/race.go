//go:build race

package suite

// raceOn reports that the race detector is on, under which everything takes four times as long.
const raceOn = true
