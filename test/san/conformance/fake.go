package conformance

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"virtlvm/test/san"
)

// Fake is a Shell on the fake SAN. Command lines are split at blanks.
type Fake struct{ SAN *san.SAN }

// fakePID is the process that opens devices.
const fakePID = 4242

// Run implements Shell.
func (f Fake) Run(ctx context.Context, host, commandLine string) (stdout, stderr string, exit int, err error) {
	h, err := f.SAN.Host(host)
	if err != nil {
		return "", "", 0, err
	}
	if fault, found := strings.CutPrefix(commandLine, "sanfault "); found {
		return "", "", 0, inject(h, fault)
	}
	var out, errOut bytes.Buffer
	code := h.Exec(ctx, strings.Fields(commandLine), &out, &errOut)
	return out.String(), errOut.String(), code, nil
}

// inject stands in for the program sanfault of the real hosts.
func inject(h *san.Host, fault string) error {
	switch fault {
	case "lun absent":
		return h.SetLUN("vg_san", san.LUNAbsent)
	case "lun works":
		return h.SetLUN("vg_san", san.LUNWorks)
	case "lock ex":
		return h.HoldVGLock("vg_san", "ex", "lvremove")
	case "lock sh":
		return h.HoldVGLock("vg_san", "sh", "lvchange")
	case "lock free":
		return h.ReleaseVGLock("vg_san")
	}
	return fmt.Errorf("the fault %q is not simulated", fault)
}

// Open implements Opener.
func (f Fake) Open(_ context.Context, host, volume string) error {
	h, err := f.SAN.Host(host)
	if err != nil {
		return err
	}
	vg, lv, _ := strings.Cut(volume, "/")
	return h.Open(vg, lv, fakePID)
}

// Close implements Opener. It ignores an empty volume name.
func (f Fake) Close(_ context.Context, host, volume string) error {
	h, err := f.SAN.Host(host)
	if err != nil || volume == "" {
		return err
	}
	vg, lv, _ := strings.Cut(volume, "/")
	return h.CloseVolume(vg, lv, fakePID)
}
