"""Mode ipvs: the kernel's IP Virtual Server chooses endpoints, and nftables does the rest."""
