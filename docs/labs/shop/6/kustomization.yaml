# Adds the database. The last two labs begin with this shop.
resources: [../5, orders.yaml]
