"""The data of real servers: disks, snapshots, backups and migration."""
