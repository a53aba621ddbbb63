// Package signs reads what a host shows of its own end: a few figures, its error lines, and the traces of its previous boot.
package signs

import (
	"math"
	"os"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

// Figures reads the load, memory and pressure in proc(5). It leaves the time and the age of the renewal to the caller.
func Figures(proc string) api.HostFigures {
	read := func(name string) string {
		text, _ := os.ReadFile(proc + "/" + name) //nolint:errcheck // its figures are then absent, as without CONFIG_PSI
		return string(text)
	}
	figures := api.HostFigures{
		Load:           numberAfter(read("loadavg"), ""),
		CPUPressure:    numberAfter(read("pressure/cpu"), "some avg10="),
		MemoryPressure: numberAfter(read("pressure/memory"), "full avg10="),
		IOPressure:     numberAfter(read("pressure/io"), "full avg10="),
	}
	memory := read("meminfo")
	if total := numberAfter(memory, "MemTotal:"); total != nil {
		figures.Memory = int64(*total) << 10
	}
	if available := numberAfter(memory, "MemAvailable:"); available != nil {
		figures.Available = new(int64(*available) << 10)
	}
	return figures
}

// numberAfter returns the number that follows a label, or nil.
func numberAfter(text, label string) *float64 {
	_, rest, _ := strings.Cut(text, label)
	for field := range strings.FieldsSeq(rest) {
		number, err := strconv.ParseFloat(field, 64)
		if err != nil || math.IsNaN(number) || math.IsInf(number, 0) {
			return nil
		}
		return &number
	}
	return nil
}
