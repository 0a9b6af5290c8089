"""What released versions documented and stored works with today's code."""
