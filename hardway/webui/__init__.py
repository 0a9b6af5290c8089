"""The web page that shows and changes the cluster's objects, and the two servers that deliver it."""
