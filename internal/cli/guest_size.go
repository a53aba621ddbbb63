package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func maxCPUsFlag(fallback string) cli.Flag {
	return &cli.IntFlag{Name: "max-cpus", Usage: "Leave room to grow to `N` CPUs without a reboot", DefaultText: fallback}
}

func maxMemoryFlag(fallback string) cli.Flag {
	return valueFlag("max-memory", "Leave room to grow to `SIZE` of memory without a reboot", fallback)
}

// sizeFields prints the CPUs and memory of a guest, with its room.
func (p *program) sizeFields(s api.GuestSettings) {
	cpus := fmt.Sprint(s.CPUs)
	if s.MaxCPUs != 0 {
		cpus += fmt.Sprintf(" (room for %d)", s.MaxCPUs)
	}
	p.field("CPUs", cpus+after(", ", s.CPU))

	memory := api.FormatSize(s.Memory)
	if s.MaxMemory != 0 {
		memory += " (room for " + api.FormatSize(s.MaxMemory) + ")"
	}
	p.field("memory", memory)

	if s.Online.CPUs == 0 {
		return
	}
	online := fmt.Sprint(s.Online.CPUs, " of its CPUs")
	if s.Online.Memory != 0 {
		online += " and " + api.FormatSize(s.Online.Memory)
	}
	p.field("online", online+", according to its agent")
}
