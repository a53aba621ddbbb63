resource "virtlvm_guest" "web" {
  name       = "web1"
  image      = virtlvm_volume.debian.id
  memory     = "2G"
  disk_size  = "20G"
  disks      = { logs = { size = "50G" } }
  interfaces = [{ network = "br0", vlan = 42 }]
  cloud_init = { ssh_keys = [file("~/.ssh/id_ed25519.pub")] }
  tags       = ["web"]
  ha         = { priority = 10 }

  cloud_init_update = "in_place"

  timeouts {
    create = "20m"
  }
}
