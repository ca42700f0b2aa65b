"""The work of one cleaning, in dependency order: sources, scratch, planning, groups, rewrite, cleaning."""
