package check

import "context"

// Load contains what matters to busy guests.
type Load struct {
	Untuned GuestFindings
	// DeepChains describes the disks that have more than chain.PortableDepth images.
	DeepChains GuestFindings
	Transport  Transport
}

func (s *Sources) gatherUntuned(ctx context.Context, f *Facts) {
	if s.Untuned != nil && !s.Alone {
		f.Load.Untuned = s.Untuned(ctx)
	}
}

func checkTuning(f *Facts) Result {
	var found findings
	found.warnAboutGuests("run 'virtlvm guest set {guest} --tune-disks', and then 'virtlvm guest reboot {guest}'", f.Load.Untuned)
	return found.result("")
}
