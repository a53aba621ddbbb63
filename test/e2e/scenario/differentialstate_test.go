//go:build e2e

package scenario

import (
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// diffState is what a step leaves.
type diffState struct {
	state       string // as virsh domstate prints it
	memory      int    // KiB
	disks       []diffDisk
	snapshots   []string
	checkpoints []string
	managedSave bool
	savedFile   bool
	hasFiles    bool // on this host only
	hasJob      bool
	// data lists what a running guest reads: "vda:3" for the block of step 3, each disk's length, and the size of its memory.
	data []string
}

// diffDisk is a <disk>, or one of its <backingStore> elements.
type diffDisk struct {
	ReadOnly *struct{} `xml:"readonly"`
	Driver   struct {
		Type string `xml:"type,attr"`
	} `xml:"driver"`
	Source struct {
		Dev  string `xml:"dev,attr"`
		File string `xml:"file,attr"`
	} `xml:"source"`
	Target struct {
		Dev string `xml:"dev,attr"`
	} `xml:"target"`
	Alias struct {
		Name string `xml:"name,attr"`
	} `xml:"alias"`
	Backing *diffDisk `xml:"backingStore"`
}

// layers returns the paths of the chain, from the top. The definition of a stopped guest can lack the lower ones.
func (d diffDisk) layers() (paths []string) {
	for layer := &d; layer != nil; layer = layer.Backing {
		if path := layer.Source.Dev + layer.Source.File; path != "" {
			paths = append(paths, path)
		}
	}
	return paths
}

// device returns the name by which qemu-io finds the disk.
func (d diffDisk) device() string {
	if strings.HasPrefix(d.Target.Dev, "vd") {
		return "/machine/peripheral/" + d.Alias.Name + "/virtio-backend"
	}
	return d.Alias.Name
}

func (s diffState) isRunning() bool { return s.state == "running" }
func (s diffState) isPaused() bool  { return s.state == "paused" }
func (s diffState) isOff() bool     { return s.state == "shut off" }

// vda returns the disk of the jobs. libvirt sorts the disks of each bus, and adds other buses behind.
func (s diffState) vda() diffDisk { return s.disks[0] }

func (s diffState) isQcow2() bool { return s.vda().Driver.Type == "qcow2" }

func (s diffState) isAllQcow2() bool {
	return !slices.ContainsFunc(s.disks, func(d diffDisk) bool { return d.Driver.Type != "qcow2" })
}

// hasInternal reports whether one of the guest's snapshots is an internal one.
func (s diffState) hasInternal() bool {
	return slices.ContainsFunc(s.snapshots, func(name string) bool { return strings.HasPrefix(name, "i") })
}

func (s diffState) targets() (names []string) {
	for _, d := range s.disks {
		names = append(names, d.Target.Dev)
	}
	return names
}

// isPortable reports whether the other host has all that the guest needs.
func (s diffState) isPortable() bool {
	return !s.hasFiles && !s.managedSave && len(s.snapshots) == 0 && len(s.checkpoints) == 0
}

// parseDiffState reads the output of the script's function describe.
func parseDiffState(text string) (diffState, error) {
	sections := strings.Split(text, "@@")
	if len(sections) != 5 {
		return diffState{}, fmt.Errorf("cannot read the guest's state from %q", text)
	}
	var domain struct {
		Memory int        `xml:"memory"`
		Disks  []diffDisk `xml:"devices>disk"`
	}
	if err := xml.Unmarshal([]byte(sections[1]), &domain); err != nil {
		return diffState{}, fmt.Errorf("cannot read the guest's definition from %q: %w", text, err)
	}
	isSeed := func(d diffDisk) bool { return d.ReadOnly != nil } // only virtlvm's own guests have one
	return diffState{
		state:       strings.TrimSpace(sections[0]),
		memory:      domain.Memory,
		disks:       slices.DeleteFunc(domain.Disks, isSeed),
		snapshots:   strings.Fields(sections[2]),
		checkpoints: strings.Fields(sections[3]),
		managedSave: strings.Contains(sections[4], "managed"),
		savedFile:   strings.Contains(sections[4], "saved"),
		hasFiles:    strings.Contains(sections[4], "files"),
		hasJob:      strings.Contains(sections[4], "job"),
	}, nil
}

var (
	diffRead   = regexp.MustCompile(`^read 4096/4096 bytes at offset (\d+)$`)
	diffLength = regexp.MustCompile(`^[0-9.]+ MiB$`)
)

// parseDiffData reads the output of the script's function exercise. qemu-io reports a wrong pattern in the line before its read.
func parseDiffData(log string, targets []string) (data []string) {
	const blockDistance = 100 << 10 // bytes
	previous := ""
	for line := range strings.SplitSeq(log, "\n") {
		if len(targets) == 0 {
			break
		}
		read := diffRead.FindStringSubmatch(line)
		if read != nil && !strings.HasPrefix(previous, "Pattern verification failed") {
			offset, _ := strconv.Atoi(read[1]) // it consists of digits
			data = append(data, fmt.Sprintf("%s:%d", targets[0], offset/blockDistance))
		}
		if diffLength.MatchString(line) {
			data = append(data, targets[0]+"="+strings.ReplaceAll(line, " ", ""))
			targets = targets[1:]
		}
		previous = line
	}
	return data
}
