package check

import "context"

// Load contains what matters to busy guests.
type Load struct {
	Untuned GuestFindings
	// DeepChains describes the disks that have more than chain.PortableDepth images.
	DeepChains GuestFindings
	// Transport is the problem of a migration today, and Expiry that in a month.
	Transport, Expiry error
}

func (s *Sources) gatherTransport(_ context.Context, f *Facts) {
	if s.Transport != nil {
		f.Load.Transport, f.Load.Expiry = s.Transport(f.Now), s.Transport(f.Now.AddDate(0, 1, 0))
	}
}

func (s *Sources) gatherUntuned(ctx context.Context, f *Facts) {
	if s.Untuned != nil && !s.Alone {
		f.Load.Untuned = s.Untuned(ctx)
	}
}

func checkTransport(f *Facts) Result {
	var found findings
	if f.Load.Transport != nil {
		found.fail("until this is corrected, no guest can migrate from or to this host", "%v", f.Load.Transport)
	} else if f.Load.Expiry != nil {
		found.warn("renew the certificates", "a certificate for migrations expires within a month")
	}
	return found.result("")
}

func checkTuning(f *Facts) Result {
	var found findings
	found.warnAboutGuests("run 'virtlvm guest set %s --tune-disks', and then 'virtlvm guest reboot %[1]s'", f.Load.Untuned)
	return found.result("")
}
