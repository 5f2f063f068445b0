"""The inputs besides the video: masks, paintings, and images in memory."""
