resource "virtlvm_volume" "debian" {
  name     = "debian"
  vg       = "vg_san"
  source   = "/mnt/images/debian-13-generic-amd64.qcow2" # on each of the hosts
  template = true
}
