package alarm

// Links is raised while a guest's backing images are not recorded, or its block pull is not flushed.
var Links = declare(Type{
	Key: "problem/{host}/links-of-{uuid}", Cause: "link-unrecorded", Severity: warning,
	Title:  "cannot flush or record the backing images of guest {guest}",
	Remedy: "check the storage, keep the guest's former backing images, and start no block pull",
})
