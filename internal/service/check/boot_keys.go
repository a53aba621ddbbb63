package check

import "context"

func (s *Sources) gatherBootKeys(ctx context.Context, f *Facts) {
	if s.BootKeys != nil {
		f.BootKeys = s.BootKeys(ctx)
	}
}

func checkBootKeys(f *Facts) Result {
	var found findings
	found.warnAboutGuests("while the guest is stopped, run 'virtlvm guest set {guest} --update-boot-keys'", f.BootKeys)
	return found.result("")
}
